/** The hooks through which a feature extends `xylem join`, `xylem nodes` and `xylem uninstall`. */
import type { AgentConfig } from '@xylem/agent/config';
import type { Command, OptionValues } from 'commander';
import type { Note } from '../terminal/terminal.ts';
import type { NodeChange } from './node-access.ts';
import type { NodeEntry } from './nodes.ts';

export interface UninstallStep {
  /** What the step removes, as a noun phrase. */
  readonly what: string;
  readonly run: () => unknown;
}

export interface JoinedAgent {
  readonly directory: string;
  readonly leaf: string;
  /** Set if the agent was in another site of the same deployment. */
  readonly formerLeaf?: string | undefined;
  readonly nodes: readonly NodeEntry[];
  /** The configuration file of an earlier join, if there was one. */
  readonly earlier: object | null;
}

export interface RemovedService {
  readonly directory: string;
  /** Undefined unless the service is an agent with a valid configuration. */
  readonly config: AgentConfig | undefined;
}

export interface HostHooks {
  readonly join?: {
    readonly addOptions: (command: Command) => void;
    /** Throws a CommandError for invalid options, before the join token is spent. */
    readonly check: (flags: OptionValues) => void;
    /**
     * Runs before the join token is spent. Resolves with a description of any setup that `configure` will be unable to
     * do.
     */
    readonly findProblem: (nodes: readonly NodeEntry[], flags: OptionValues) => Promise<string | undefined>;
    /** Resolves with the keys to add to the agent's configuration. */
    readonly configure: (agent: JoinedAgent, flags: OptionValues, note: Note) => Promise<object | undefined>;
    /** Removes the setup for `leaf`: the old site after a successful rename, or the new site after a rollback. */
    readonly leaveSite: (directory: string, leaf: string) => Promise<void>;
  };
  /**
   * Runs before `xylem nodes` saves a change. A rejection cancels the change. May resolve with a function that undoes
   * the hook's work.
   */
  readonly beforeNodeChange?: (change: NodeChange, note: Note) => Promise<(() => Promise<unknown>) | undefined>;
  readonly uninstall?: {
    /**
     * Returns the directories of services for which the feature has setup to remove. The directories may no longer
     * exist.
     */
    readonly findServices?: () => readonly string[];
    /** `kept` names what the steps leave in place. `isAll` is false if the user has chosen one service. */
    readonly plan: (
      services: readonly RemovedService[],
      isAll: boolean,
      note: Note,
    ) => { readonly steps: readonly UninstallStep[]; readonly kept?: readonly string[] };
    /** Returns the steps in the user's own account, which need no privileges. */
    readonly planAccount?: () => readonly UninstallStep[];
  };
}
