import { copyFileSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { DOMAIN, ECHO_PORT, REPOSITORY } from '@xylem/harness';
import type { ProxyInstance, Rig, Service } from '@xylem/harness';
import { FLEET_NODE_FLAGS } from './agents.ts';
import { READY_MS, helperCommand } from './run.ts';

const GC_FLAGS = ['--expose-gc', '--no-memory-reducer'];
/** Long enough for 10,000 agents to connect on two slow cores. The actual time is part of the result. */
const SETTLE_TIMEOUT_MS = 1_200_000;

/** Runs the agents `leaf-0/a1`, `leaf-1/a1` and so on in processes/real-agents.ts. */
export class RealAgents {
  readonly processes: Service[] = [];
  readonly #rig: Rig;
  readonly #node: number;
  readonly #tunnels: number;

  /** @param node The port of the node that every agent offers. */
  constructor(rig: Rig, node: number, tunnelsPerAgent: number) {
    this.#rig = rig;
    this.#node = node;
    this.#tunnels = tunnelsPerAgent;
  }

  /**
   * Starts one process, whose agents connect at the first `settle`.
   *
   * @param checkout The source tree of the agents, which may be that of an earlier release.
   */
  async start(root: string, first: number, count: number, checkout = REPOSITORY): Promise<void> {
    const dir = join(this.#rig.directory, `fleet-${first}`);
    const nodes = [{ name: 'echo', ports: [{ port: ECHO_PORT, address: `127.0.0.1:${this.#node}` }] }];
    const config = { domain: DOMAIN, leaf: 'leaf', agent: 'a1', root, identity: { dir }, nodes };
    writeFileSync(`${dir}.json`, JSON.stringify(config));
    const certificates = await this.#rig.writeAgentCertificates(first, count);
    const [program, script = '', ...args] = helperCommand('real-agents', `${dir}.json`, certificates);
    mkdirSync(dir, { mode: 0o700 });
    copyFileSync(script, join(dir, 'agents.mts'));
    symlinkSync(join(checkout, 'node_modules'), join(dir, 'node_modules'));
    const command = [...FLEET_NODE_FLAGS, ...GC_FLAGS, join(dir, 'agents.mts'), ...args];
    this.processes.push(this.#rig.run(`agents-${first}`, program, command));
  }

  /** Resolves with the number of agents that have a claim. */
  async countClaimed(): Promise<number> {
    const [since, { recorder }] = [performance.now(), this.#rig];
    let total = 0;
    for (const service of this.processes) {
      service.writeLine('count');
      const line = await recorder.until(
        'a count',
        () => recorder.events('agents.counted', service.name, since)[0],
        READY_MS,
      );
      total += Number(line.fields['claimed']);
    }
    return total;
  }

  /** Waits until every agent has its tunnels on these root proxies. Resolves with the elapsed time in seconds. */
  async settle(proxies: readonly ProxyInstance[]): Promise<number> {
    const since = performance.now();
    const { recorder } = this.#rig;
    const waits = this.processes.map(async (service) => {
      service.writeLine([this.#tunnels, ...proxies.map(({ id }) => id)].join(' '));
      while (recorder.events('agents.settled', service.name, since).length === 0) {
        if (service.exit !== undefined) throw service.failure('exited:');
        if (performance.now() - since > SETTLE_TIMEOUT_MS) throw service.failure('did not get their tunnels in time:');
        await delay(100);
      }
    });
    await Promise.all(waits);
    return (performance.now() - since) / 1_000;
  }

  /**
   * Postpones the next full collection of each shared heap. On a saturated machine, one stops 2,500 agents for longer
   * than a dial waits, which cannot happen to agents on separate machines.
   */
  async collectGarbage(proxies: readonly ProxyInstance[]): Promise<void> {
    for (const service of this.processes) {
      service.writeLine('collect');
      await this.settle(proxies);
    }
  }

  longestStallMs(since: number): number {
    const lines = this.#rig.recorder.events('agents.settled', undefined, since);
    return Math.max(...lines.map(({ fields }) => Number(fields['stallMs'])));
  }

  close(): void {
    for (const service of this.processes) service.kill('SIGKILL');
  }
}
