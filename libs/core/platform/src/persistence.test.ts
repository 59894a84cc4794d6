import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isVolatile } from './persistence.ts';

const DISK = '/dev/sda1 / ext4 rw 0 0';
const overlay = (upper: string): string => `overlay / overlay rw,lowerdir=/lower,upperdir=${upper},workdir=/w 0 0`;

for (const [name, expected, ...mounts] of [
  ['a disk', false, DISK, 'tmpfs /us tmpfs rw 0 0'],
  ['a tmpfs', true, 'tmpfs /usr tmpfs rw 0 0', DISK],
  ['overlayroot', true, 'tmpfs /media/root\\040rw tmpfs rw 0 0', overlay('/media/root\\040rw/overlay')],
  ['the overlay of raspi-config', true, overlay('/upper/data')],
  ['a partition beside such an overlay', false, overlay('/upper/data'), '/dev/sda2 /usr ext4 rw 0 0'],
  ['the overlay of a container', false, overlay('/var/lib/docker/overlay2/1/diff')],
  ['a system without a mount table', false],
] as const) {
  test(`a directory on ${name} is ${expected ? 'lost' : 'kept'} at a reboot`, () => {
    assert.equal(isVolatile('/usr/not-created/agent', mounts.join('\n')), expected);
  });
}
