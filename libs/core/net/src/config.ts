/** Environment variables, as in `process.env`. */
export type ProxyEnvironment = Readonly<Record<string, string | undefined>>;

/** Returns this process's environment, which holds the proxy variables. */
export function processProxyEnvironment(): ProxyEnvironment {
  return process.env;
}
