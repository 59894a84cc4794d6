import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from '@xylem/testkit/eventually';

export const HAS_LOOP_DEVICES = process.getuid?.() === 0 && existsSync('/dev/loop-control');

/** Without periodic commits and the flush at a rename, ext4 hides fewer missing syncs. */
const MOUNT_OPTIONS = 'loop,commit=600,noauto_da_alloc';

/** An ext4 file system in a file. That file holds only what the file system has sent to its device. */
export class LoopDisk {
  readonly #images = mkdtempSync(join(tmpdir(), 'xylem-disk-'));
  readonly #image = join(this.#images, 'disk');
  readonly #mountPoint: string;

  constructor(mountPoint: string) {
    this.#mountPoint = mountPoint;
    execFileSync('mkfs.ext4', ['-q', '-b', '4096', '-E', 'lazy_itable_init=0', this.#image, '64M']);
    this.#mount();
  }

  /** Discards everything that has not reached the device. Kill the writers first. */
  async cutPower(): Promise<void> {
    // Background writeback during a single read could yield a state that the device never had.
    const content = await eventually(() => {
      const first = readFileSync(this.#image);
      return first.equals(readFileSync(this.#image)) && first;
    });
    this.#unmount();
    writeFileSync(this.#image, content);
    this.#mount();
  }

  close(): void {
    this.#unmount();
    rmSync(this.#images, { recursive: true });
  }

  #mount(): void {
    execFileSync('mount', ['-o', MOUNT_OPTIONS, this.#image, this.#mountPoint]);
  }

  /** The loop device is released when the last file on it is closed. */
  #unmount(): void {
    execFileSync('umount', ['--lazy', this.#mountPoint]);
    rmSync(this.#image);
  }
}
