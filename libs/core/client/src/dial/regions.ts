import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { HandshakeTimes, isShortPath, planHedge } from '@xylem/net';
import type { HedgePlan } from '@xylem/net';
import { writeCertificateFile } from '@xylem/pki';

const FILE = 'next-region-ms';
/** A report that differs from the known distance by less than this factor is jitter. */
const TOLERANCE = 1.5;
const MAX_DESTINATIONS = 256;

/**
 * What a client knows about the deployment's regions: how far apart they are, and how long a handshake takes without a
 * detour. The distance is saved beside the login, so that the first lane of the next command is hedged too.
 *
 * A `site` argument selects the sealed lanes to that site. Without it, a method concerns the lanes to root proxies.
 */
export class Regions {
  readonly #file: string;
  readonly #times = new Map<string | undefined, HandshakeTimes>();
  #nextRegionMs = 0;

  constructor(identityDir: string) {
    this.#file = join(identityDir, FILE);
    try {
      this.#nextRegionMs = Math.max(0, Number.parseInt(readFileSync(this.#file, 'utf8'), 10) || 0);
    } catch {
      // A deployment in one region has no such file.
    }
  }

  /** Applies a root proxy's report. If a region has come or gone, earlier handshakes no longer show the short path. */
  update(nextRegionMs: number): void {
    if (Math.max(nextRegionMs, this.#nextRegionMs) <= TOLERANCE * Math.min(nextRegionMs, this.#nextRegionMs)) return;
    this.#nextRegionMs = nextRegionMs;
    this.forgetHandshakes();
    try {
      writeCertificateFile(this.#file, `${nextRegionMs}\n`);
    } catch {
      // The directory may be read-only or the disk full. The distance then stays in memory only.
    }
  }

  /** Returns how to hedge a connection to the load balancer. */
  planHedge(): HedgePlan | undefined {
    return planHedge(this.#nextRegionMs, this.#times.get(undefined)?.fastestMs);
  }

  recordHandshake(handshakeMs: number, site?: string): void {
    if (this.#nextRegionMs === 0) return;
    if (this.#times.size > MAX_DESTINATIONS) this.forgetHandshakes();
    this.#times.getOrInsertComputed(site, () => new HandshakeTimes()).record(handshakeMs);
  }

  forgetHandshakes(): void {
    this.#times.clear();
  }

  /** Reports whether a lane with this handshake is worth reusing. */
  isShortPath(handshakeMs: number, site?: string): boolean {
    return isShortPath(this.#nextRegionMs, this.#times.get(site)?.fastestMs, handshakeMs);
  }
}
