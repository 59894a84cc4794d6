import { setTimeout as pause } from 'node:timers/promises';
import { errorMessage } from '@xylem/base';
import { EchoConnection } from '@xylem/harness';

/** The result of an `EchoLoad`. */
export interface LoadReport {
  readonly connections: number;
  /** Number of messages that were echoed correctly. */
  readonly messages: number;
  /** One description for each connection that failed or corrupted data. */
  readonly failures: readonly string[];
}

const PAUSE_MS = 200;

/** Keeps connections to an echo node open and busy while a test injects faults. */
export class EchoLoad {
  readonly #connections: EchoConnection[] = [];
  readonly #failures: string[] = [];
  readonly #running: Promise<void>[] = [];
  #messages = 0;
  #stopping = false;

  /** Opens `count` connections through each root proxy and resolves when all are open. */
  static async start(proxyAddresses: readonly string[], authority: string, count: number): Promise<EchoLoad> {
    const load = new EchoLoad();
    for (const proxyAddress of proxyAddresses) {
      for (let index = 0; index < count; index += 1) {
        const connection = await EchoConnection.open(proxyAddress, authority);
        load.#connections.push(connection);
        load.#running.push(load.#run(connection, `${proxyAddress} #${index}`));
      }
    }
    return load;
  }

  get failures(): readonly string[] {
    return this.#failures;
  }

  /** Closes every connection gracefully. */
  async stop(): Promise<LoadReport> {
    this.#stopping = true;
    await Promise.all(this.#running);
    return { connections: this.#connections.length, messages: this.#messages, failures: this.#failures };
  }

  /** Waits until every connection has been closed by its peer. Rejects if one is still open after the deadline. */
  async waitUntilClosed(deadlineMs: number): Promise<LoadReport> {
    const over = new AbortController();
    const late = pause(deadlineMs, 'late', { signal: over.signal });
    const first = await Promise.race([Promise.all(this.#running), late.catch(() => undefined)]);
    over.abort();
    if (first === 'late') throw new Error(`connections are still open after ${deadlineMs} ms`);
    return this.stop();
  }

  async #run(connection: EchoConnection, name: string): Promise<void> {
    try {
      while (!this.#stopping) {
        await connection.exchange();
        this.#messages += 1;
        await pause(PAUSE_MS);
      }
      await connection.end();
    } catch (error) {
      this.#failures.push(`${name}: ${errorMessage(error)}`);
      connection.close();
    }
  }
}
