/**
 * The features of `xylem`. A process keeps what it loads in memory, and ssh starts `xylem` two or three times for each
 * connection, so a feature has a smaller part for each process that does not need all of it.
 */
import type { CliFeature } from '@xylem/client/feature';

type Load = () => Promise<{ readonly FEATURE: CliFeature }>;

interface Parts {
  readonly all: Load;
  /** The part for `xylem connect`, which also has the commands in `connectCommands`. */
  readonly connect?: Load;
  readonly connectCommands?: readonly string[];
  /** The part for the background client of `xylem up`. */
  readonly background?: Load;
}

/** In the order of their commands in the help, and of their findings in `xylem doctor`. */
const FEATURES: readonly Parts[] = [
  { all: () => import('./features/kubectl.ts') },
  {
    all: () => import('./features/databases.ts'),
    connect: () => import('./features/databases-dial.ts'),
    background: () => import('./features/databases-dial.ts'),
  },
  { all: () => import('./features/recordings.ts') },
  {
    all: () => import('./features/ssh.ts'),
    connect: () => import('./features/ssh-connect.ts'),
    connectCommands: ['ssh', 'scp', 'ssh-prepare', 'ssh-login'],
    background: () => import('./features/ssh-background.ts'),
  },
  { all: () => import('./features/names.ts'), background: () => import('./features/names-background.ts') },
];

/** The commands that need only the `connect` parts. */
export const CONNECT_COMMANDS = ['connect', ...FEATURES.flatMap(({ connectCommands = [] }) => connectCommands)];

export async function loadFeatures(part: 'all' | 'connect' | 'background'): Promise<readonly CliFeature[]> {
  const loaders = FEATURES.flatMap((parts) => parts[part] ?? []);
  return Promise.all(loaders.map(async (load) => (await load()).FEATURE));
}
