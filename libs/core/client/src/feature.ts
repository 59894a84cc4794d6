/** What a feature adds to `xylem`. The CLI lists its features in `apps/cli/src/features.ts`, and passes them on. */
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
 * How a command uses the login, where its options do not show that. A command that `connects` needs a valid login, and
 * can wait for the background client to ask for one. `for-program` also means that another program owns the terminal.
 */
export type LoginUse = 'none' | 'connects' | 'for-program';

export interface ResidentServiceOptions {
  readonly pools: SharedLanePools;
  readonly hooks: readonly DialHooks[];
  readonly mode: BackgroundMode;
  /** Applies the changes to the profiles on disk. */
  readonly reload: () => Promise<void>;
  /** Called if the service must make way for that of a new process. */
  readonly retire: (cause: string) => void;
  readonly log: (text: string) => void;
}

/** Serves other programs from the background client, so that they need not start `xylem`. */
export interface ResidentService {
  /** The time since the last request ended. It is infinite once programs no longer find this process. */
  idleMs(): number;
  /** Stops taking requests, and resolves when the open connections have closed. */
  drain(): Promise<void>;
}

export interface CliFeature extends DialHooks, HostHooks, NameWatcher {
  readonly addCommands?: (program: Command, terminal: Terminal) => void;
  /** Places the feature's commands in the full help: each list follows the core's command that is its key. */
  readonly listedAfter?: Readonly<Record<string, readonly string[]>>;
  readonly loginUse?: (command: Command) => LoginUse | undefined;
  /** Reports whether the user has told the program behind a command never to prompt or wait for a person. */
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
