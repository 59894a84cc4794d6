/**
 * Loads the features of `xylem`. Features have smaller entry points for processes that need only part of them, because
 * loaded code stays in memory, and ssh and kubectl start `xylem` for every connection.
 */
import type { CliFeature, Shortcut } from '@xylem/client/feature';

type Load = () => Promise<{ readonly FEATURE: CliFeature }>;

interface Parts {
  readonly all: Load;
  /** The part for `xylem connect` and `xylem ls`. */
  readonly connect?: Load;
  /** The feature's frequently run commands. They load the `connect` part, or `all` if there is no such part. */
  readonly connectCommands?: readonly string[];
  /** The part for the background client of `xylem up`. */
  readonly background?: Load;
}

/** The help lists the features' commands in this order, and `xylem doctor` reports their findings in this order. */
const FEATURES: readonly Parts[] = [
  {
    all: () => import('@xylem/kubectl/cli'),

    connectCommands: ['kubernetes-credential'],
  },
  {
    all: () => import('@xylem/databases/cli'),
    connect: () => import('@xylem/databases/cli/dial'),
    background: () => import('@xylem/databases/cli/dial'),
  },
  { all: () => import('@xylem/recordings/cli') },
  {
    all: () => import('@xylem/ssh/cli'),
    connect: () => import('@xylem/ssh/cli/connect'),
    connectCommands: ['ssh', 'scp', 'ssh-prepare'],
    background: () => import('@xylem/ssh/cli/background'),
  },
  { all: () => import('@xylem/names/cli'), background: () => import('@xylem/names/client') },
];

/** The features' commands that need only the `connect` parts. */
export const CONNECT_COMMANDS = FEATURES.flatMap(({ connectCommands = [] }) => connectCommands);

/** The shortcuts of the features' commands. */
export const FEATURE_SHORTCUTS: Readonly<Record<string, () => Promise<{ readonly runShortcut: Shortcut }>>> = {
  ssh: () => import('@xylem/ssh/cli/shortcut'),
};

export async function loadFeatures(
  part: 'all' | 'connect' | 'background',
  command = '',
): Promise<readonly CliFeature[]> {
  const loaders = FEATURES.flatMap(
    (parts) => parts[part] ?? (parts.connectCommands?.includes(command) === true ? parts.all : []),
  );
  return Promise.all(loaders.map(async (load) => (await load()).FEATURE));
}
