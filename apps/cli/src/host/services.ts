import { disableProgress } from '../terminal/progress.ts';

/** The services that `xylem <name>` runs, with their help descriptions. */
export const SERVICES: ReadonlyMap<string, string> = new Map([
  ['registry', 'run a registry'],
  ['root-proxy', 'run a root proxy'],
  ['leaf-agent', 'run a leaf agent'],
]);

/** Entry points of the services. They are imported on demand so that client commands start quickly. */
const MAINS: Readonly<Record<string, () => Promise<unknown>>> = {
  registry: () => import('@xylem/registry/main'),
  'root-proxy': () => import('@xylem/root-proxy/main'),
  'leaf-agent': () => import('@xylem/leaf-agent/main'),
};

/** Runs a service in this process. Its main() parses the arguments, handles signals and exits the process. */
export async function startService(name: string, args: readonly string[]): Promise<void> {
  disableProgress();
  const [node = '', script = ''] = process.argv;
  process.argv = [node, script, ...(name === 'leaf-agent' ? args.map(expandSiteAlias) : args)];
  await MAINS[name]?.();
}

function expandSiteAlias(argument: string): string {
  return argument.replace(/^--site(?==|$)/, '--leaf');
}
