/** Detects changes that one test file could pass on to the next. Variables inside modules are out of its reach. */
export type ProcessState = ReadonlyMap<string, unknown>;

const BUILT_IN_MODULES = [
  'child_process',
  'crypto',
  'dns',
  'dns/promises',
  'fs',
  'fs/promises',
  'http',
  'https',
  'net',
  'os',
  'timers',
  'timers/promises',
  'tls',
];
const GLOBALS = ['Date', 'fetch', 'setImmediate', 'setInterval', 'setTimeout', 'document', 'location', 'window'];
const EVENTS = ['SIGHUP', 'SIGINT', 'SIGTERM', 'uncaughtException', 'unhandledRejection'];

export function readProcessState(): ProcessState {
  const state = new Map<string, unknown>([
    ['the working directory', process.cwd()],
    ['the user ID', process.geteuid?.()],
    ['process.platform', process.platform],
    ['process.stdout.write', Reflect.get(process.stdout, 'write')],
    ['process.stderr.write', Reflect.get(process.stderr, 'write')],
    ['performance.now', Reflect.get(performance, 'now')],
    ['Date.now', Date.now],
    ['Math.random', Math.random],
  ]);
  for (const [name, value] of Object.entries(process.env)) state.set(`process.env.${name}`, value);
  for (const name of GLOBALS) state.set(`globalThis.${name}`, Reflect.get(globalThis, name));
  for (const name of EVENTS) state.set(`the listeners of ${name}`, process.listenerCount(name));
  for (const module of BUILT_IN_MODULES) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(process.getBuiltinModule(module))))
      if (typeof value === 'function') state.set(`${module}.${name}`, value);
  }
  return state;
}

/** Names what differs from an earlier state. */
export function findChangedState(before: ProcessState): readonly string[] {
  const now = readProcessState();
  // Built-in modules define some functions on first use, so only the environment is checked for additions.
  const added = [...now.keys()].filter((name) => name.startsWith('process.env.') && !before.has(name));
  return [...before.keys(), ...added].filter((name) => before.get(name) !== now.get(name));
}
