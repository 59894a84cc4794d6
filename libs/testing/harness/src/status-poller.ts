import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { GrpcChannel } from '@xylem/grpc';
import { memoryTlsSource } from '@xylem/pki';
import { buildMatrix } from '@xylem/status';
import type { StatusMatrix } from '@xylem/status';
import { MAX_ANSWER_BYTES } from '@xylem/wire';
import { AccessService } from '@xylem/wire/access';
import type { ComponentFiles } from './files.ts';

const REQUEST_TIMEOUT_MS = 2_000;
const POLL_MS = 100;

/** Fetches the status matrix of agents and root proxies, as `xylem status` does. */
export class StatusPoller {
  readonly #tls: ReturnType<typeof memoryTlsSource>;
  readonly #domain: string;
  readonly #address: string;

  constructor(user: ComponentFiles, address: string, domain: string) {
    const read = (path: string): string => readFileSync(path, 'utf8');
    this.#tls = memoryTlsSource({ ca: read(user.tls.ca), cert: read(user.tls.cert), key: read(user.tls.key) });
    this.#address = address;
    this.#domain = domain;
  }

  /** Returns the matrix, or undefined on timeout. Each call reconnects, so calls rotate through the root proxies. */
  async fetchStatus(): Promise<StatusMatrix | undefined> {
    const channel = new GrpcChannel({
      address: this.#address,
      tls: this.#tls,
      serverName: this.#domain,
      timeoutMs: REQUEST_TIMEOUT_MS,
      maxMessageBytes: MAX_ANSWER_BYTES,
    });
    try {
      return buildMatrix(await channel.unary(AccessService.getStatus, {}, REQUEST_TIMEOUT_MS));
    } catch {
      return undefined;
    } finally {
      channel.close();
    }
  }

  /** Polls until `wanted` returns true or the deadline passes, and returns the last matrix received. */
  async until(
    wanted: (matrix: StatusMatrix) => boolean,
    deadlineMs: number,
  ): Promise<{ readonly reached: boolean; readonly matrix: StatusMatrix | undefined }> {
    const deadline = performance.now() + deadlineMs;
    let last: StatusMatrix | undefined;
    while (performance.now() < deadline) {
      const matrix = await this.fetchStatus();
      if (matrix !== undefined && wanted(matrix)) return { reached: true, matrix };
      last = matrix ?? last;
      await delay(POLL_MS);
    }
    return { reached: false, matrix: last };
  }
}

/** Returns a predicate that checks whether every given leaf cluster has claimed every given root proxy. */
export function allClaimed(proxies: readonly string[], leaves: readonly string[]): (matrix: StatusMatrix) => boolean {
  return (matrix) =>
    leaves.every((leaf) => {
      const rows = matrix.leaves.find((candidate) => candidate.leaf === leaf)?.agents ?? [];
      return proxies.every((proxy) =>
        rows.some(({ cells }) => cells.some((cell) => cell.proxy === proxy && cell.state === 'claimed')),
      );
    });
}
