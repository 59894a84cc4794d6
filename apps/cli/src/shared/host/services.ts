import { disableProgress } from '@xylem/client/terminal/progress';
import { selfCommand, SUPERVISE_COMMAND } from '@xylem/client/host/self-command';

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

/** Runs a service in a child process, and restarts it whenever it exits. */
export async function superviseService([logFile = '', ...args]: readonly string[]): Promise<void> {
  if (!SERVICES.has(args[0] ?? '') && args[0] !== 'names') {
    process.stderr.write(`usage: xylem ${SUPERVISE_COMMAND} <log file> leaf-agent --config <file>\n`);
    process.exitCode = 2;
    return;
  }
  const { superviseProgram } = await import('@xylem/platform/services');
  process.exitCode = await superviseProgram({ command: [...selfCommand(), ...args], logFile });
}

function expandSiteAlias(argument: string): string {
  return argument.replace(/^--site(?==|$)/, '--leaf');
}
