import { apiRequest } from './session.ts';

export interface ProxyResponse<Answer> {
  readonly proxy: string;
  /** Undefined if the request failed. */
  readonly answer: Answer | undefined;
}

/** Sends the same request to every root proxy. `proxies` is a space-separated list of names. */
export function requestFromAllProxies<Answer>(
  proxies: string,
  path: string,
  until?: AbortSignal,
): Promise<readonly ProxyResponse<Answer>[]> {
  return Promise.all(
    proxies.split(' ').map(async (proxy) => {
      const response = await apiRequest('GET', `/at/${proxy}${path}`, undefined, until).catch(() => undefined);
      return { proxy, answer: response && ((await response.json()) as Answer) };
    }),
  );
}
