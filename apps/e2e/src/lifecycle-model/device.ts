import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, copyFileSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setConfigKeys } from '@xylem/e2e-kit/machine';
import type { Command } from '@xylem/harness';
import { freeAddress } from '@xylem/testkit';
import { Computer } from './computer.ts';

/** A computer that runs an agent from a small disk of its own. */
export class Device extends Computer {
  disk: 'writable' | 'full' | 'read-only' = 'writable';
  clockErrorHours = 0;
  /** The newest of the server's hosts that the disk is known to hold. */
  savedHost = '';
  #snapshotHost = '';
  readonly #config = join(this.dir, 'leaf-agent.yaml');
  readonly #snapshot = join(this.home, 'snapshot');

  constructor(home: string, program: Command, clockHours: number) {
    super(home, program, clockHours);
    // An agent would recognize a tmpfs as a directory that does not persist.
    execFileSync('mkfs.ext4', ['-q', '-O', '^has_journal', join(home, 'disk'), '2M']);
    execFileSync('mount', ['-o', 'loop,nodelalloc', join(home, 'disk'), this.dir]);
    chmodSync(this.dir, 0o700);
  }

  get isOn(): boolean {
    return this.service !== undefined;
  }

  /** Boots for the first time. Devices share a network, so each needs its own port for metrics. */
  async commission(savedHost: string): Promise<void> {
    this.savedHost = savedHost;
    setConfigKeys(this.#config, { ops: { listen: await freeAddress() } });
    this.takeSnapshot();
    this.boot();
  }

  boot(): void {
    this.start(['leaf-agent', '--config', this.#config]);
  }

  /** Makes a change while the power is cut. A device that was off stays off. */
  async whileOff(change: () => unknown): Promise<void> {
    const wasOn = this.isOn;
    await this.stop();
    change();
    if (wasOn) this.boot();
  }

  takeSnapshot(): void {
    rmSync(this.#snapshot, { recursive: true, force: true });
    this.#copyDisk(this.#snapshot);
    this.#snapshotHost = this.savedHost;
  }

  rollBack(): void {
    this.repairDisk();
    for (const name of readdirSync(this.dir)) rmSync(join(this.dir, name), { recursive: true });
    execFileSync('cp', ['-aT', this.#snapshot, this.dir]);
    this.savedHost = this.#snapshotHost;
  }

  cloneTo(clone: Device): Promise<void> {
    this.#copyDisk(clone.dir);
    this.copySetupTo(clone);
    return clone.commission(this.savedHost);
  }

  copySetupTo(target: Device, edit = (text: string): string => text): void {
    writeFileSync(target.#config, edit(readFileSync(this.#config, 'utf8').replaceAll(this.dir, target.dir)));
    copyFileSync(join(this.dir, 'site-key'), join(target.dir, 'site-key'));
  }

  fillDisk(): void {
    spawnSync('cp', ['/dev/zero', join(this.dir, 'filler')]);
    this.disk = 'full';
  }

  /** Linux refuses this while a file is open for writing. */
  mountReadOnly(): void {
    execFileSync('mount', ['-o', 'remount,ro', this.dir]);
    this.disk = 'read-only';
  }

  repairDisk(): void {
    execFileSync('mount', ['-o', 'remount,rw', this.dir]);
    rmSync(join(this.dir, 'filler'), { force: true });
    this.disk = 'writable';
  }

  #copyDisk(target: string): void {
    this.service?.signal('SIGSTOP');
    execFileSync('cp', ['-aT', this.dir, target]);
    this.service?.signal('SIGCONT');
    rmSync(join(target, 'filler'), { force: true });
  }
}
