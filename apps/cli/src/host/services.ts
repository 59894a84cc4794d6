import { disableProgress } from '../terminal/progress.ts';

/** Programs of their own that `xylem <name>` starts. */
export const SERVICES: ReadonlyMap<string, string> = new Map([
  ['registry', 'run a registry'],
  ['root-proxy', 'run a root proxy'],
  ['leaf-agent', 'run a leaf agent'],
]);

/** Each ends the process when its service has ended. Loaded late: `xylem connect` needs none of them. */
const MAINS: Readonly<Record<string, () => Promise<unknown>>> = {
  registry: () => import('@xylem/registry/main'),
  'root-proxy': () => import('@xylem/root-proxy/main'),
  'leaf-agent': () => import('@xylem/leaf-agent/main'),
};

/** Becomes the service: its own main() reads the arguments, traps the signals and ends the process. */
export async function startService(name: string, args: readonly string[]): Promise<void> {
  disableProgress();
  const [node = '', script = ''] = process.argv;
  process.argv = [node, script, ...(name === 'leaf-agent' ? args.map(expandSiteAlias) : args)];
  await MAINS[name]?.();
}

function expandSiteAlias(argument: string): string {
  return argument.replace(/^--site(?==|$)/, '--leaf');
}
