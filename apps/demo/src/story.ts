/** Follows the logs of a deployment, and tells what its agents hear and do. */
import type { LogLine } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { AgentNarrator } from './narrator.ts';

/** The agent whose start is told, and whose tunnel a rotation delays. It has its site to itself. */
export const FOLLOWED_AGENT = 'tokyo/a1';

export class Story {
  /** The sentences about the followed agent until `onSentence` is set. */
  readonly opening: string[] = [];
  /** The followed agent's direct tunnels: the address that each root proxy sees, by the root proxy's name. */
  readonly directTunnels = new Map<string, string>();
  /** How many late lists the followed agent has ignored. */
  lateLists = 0;
  /** The root proxy that opened a user's connection last. */
  busyProxy: string | undefined;
  onSentence: ((sentence: string) => void) | undefined;
  readonly #narrators = new Map<string, AgentNarrator>();

  record(line: LogLine): void {
    const { service, event, fields } = line;
    if (event === EVENT.tunnelAttached && String(fields['tunnel']).startsWith(`${FOLLOWED_AGENT}/`)) {
      if ('via' in fields) this.directTunnels.delete(service);
      else this.directTunnels.set(service, String(fields['source']));
    }
    if (!service.includes('/')) {
      if (event === EVENT.connectionOpened) this.busyProxy = service;
      return;
    }
    if (event === EVENT.gossipIgnored && service === FOLLOWED_AGENT) this.lateLists += 1;
    const narrator = this.#narrators.getOrInsertComputed(service, () => new AgentNarrator());
    const predicate = narrator.describe(line, performance.now());
    if (predicate === undefined) return;
    if (this.onSentence !== undefined) this.onSentence(`${service} ${predicate}`);
    else if (service === FOLLOWED_AGENT) this.opening.push(`${service} ${predicate}`);
  }

  /** Call it when an agent's process has ended, because the next one starts without any knowledge. */
  forget(agent: string): void {
    this.#narrators.delete(agent);
  }
}
