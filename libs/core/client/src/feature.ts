/** The interface through which a feature extends `xylem`. The features are listed in `apps/cli/src/features.ts`. */
import type { AgentConfig } from '@xylem/agent/config';
import type { Command } from 'commander';
import type { Finding } from './terminal/finding.ts';
import type { HostHooks } from './host/host-hooks.ts';
import type { Terminal } from './terminal/terminal.ts';
import type { ClientConfig } from './profiles/config.ts';
import type { DialHooks } from './dial/dial-hooks.ts';
import type { NameWatcher } from './cluster/name-cache.ts';
import type { NameService, NameServiceOptions } from './local/name-service.ts';
import type { LabelledNode } from './cluster/node-selection.ts';
import type { BackgroundMode } from './background/control.ts';
import type { SharedLanePools } from './dial/shared-lanes.ts';

/**
 * How a command uses the login, if that cannot be inferred from its options:
 * - `none`: the command needs no login.
 * - `connects`: it needs a valid login, and can wait while the background client prompts for one.
 * - `for-program`: like `connects`, but another program owns the terminal.
 */
export type LoginUse = 'none' | 'connects' | 'for-program';

export interface ResidentServiceOptions {
  readonly pools: SharedLanePools;
  readonly hooks: readonly DialHooks[];
  readonly mode: BackgroundMode;
  readonly reload: () => Promise<void>;
  /** The service calls this when a new process should replace it. */
  readonly retire: (cause: string) => void;
  readonly log: (text: string) => void;
}

/** Serves other programs from the background client, so that they need not start `xylem`. */
export interface ResidentService {
  /**
   * Returns the time since the last request ended, or Infinity if other programs can no longer discover this process.
   */
  idleMs(): number;
  /** Stops taking requests, and resolves when the open connections have closed. */
  drain(): Promise<void>;
}

/**
 * Runs a command before any options are parsed or settings are loaded, and resolves with its exit status. Resolves with
 * undefined to let the command run as usual.
 *
 * @param flags The connection options before the command's name.
 * @param args The words after it.
 */
export type Shortcut = (
  flags: readonly string[],
  args: readonly string[],
  terminal: Terminal,
) => Promise<number | undefined>;

export interface CliFeature extends DialHooks, HostHooks, NameWatcher {
  readonly addCommands?: (program: Command, terminal: Terminal) => void;
  /** Maps a core command to the feature's commands that follow it in the full help. */
  readonly listedAfter?: Readonly<Record<string, readonly string[]>>;
  readonly loginUse?: (command: Command) => LoginUse | undefined;
  /** Reports whether the program behind a command, such as ssh, was told never to prompt or wait for the user. */
  readonly isUnattended?: (command: Command) => boolean;
  /** Replaces the action of `xylem connect` if the user gives the option `name`, which `addOptions` adds. */
  readonly connectMode?: {
    readonly name: string;
    readonly addOptions: (command: Command) => void;
    readonly run: (address: string, command: Command, terminal: Terminal, hooks: readonly DialHooks[]) => Promise<void>;
  };
  /** An output format of `xylem ls`, which the option `name` selects. */
  readonly listFormat?: {
    readonly name: string;
    readonly description: string;
    readonly format: (
      config: ClientConfig,
      nodes: readonly LabelledNode[],
    ) => Promise<{ readonly text: string; readonly warnings: readonly string[] }>;
  };
  /** The checks of `xylem doctor` on a user's machine. */
  readonly diagnoseClient?: () => readonly Finding[] | Promise<readonly Finding[]>;
  /** The checks of `xylem doctor` for an agent on this machine. */
  readonly diagnoseAgent?: (directory: string, config: AgentConfig) => Promise<readonly Finding[]>;
  readonly startNameService?: (options: NameServiceOptions) => NameService;
  readonly startResidentService?: (options: ResidentServiceOptions) => ResidentService | undefined;
}
