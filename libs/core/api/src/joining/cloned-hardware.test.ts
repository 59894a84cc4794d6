import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { isClonedDevice } from '@xylem/pki';
import { readHardwareHashes } from './fleet-join.ts';

const skip = process.platform !== 'linux' && 'Only Linux has sysfs. Run the test there.';

const pci = (unit: number) => [`02:a6:32:00:00:0${unit}`, 'DRIVER=ena'] as const;
const usb = (unit: number) => [`00:e0:4c:00:00:0${unit}`, 'DEVTYPE=usb_interface\nDRIVER=r8152'] as const;
const modem = (unit: number) => [`36:4b:50:00:00:0${unit}`, 'DEVTYPE=usb_interface\nDRIVER=cdc_ether'] as const;
const QEMU = ['52:54:00:12:34:56', 'DRIVER=virtio_net'] as const;

for (const [name, joined, present, isClone] of [
  ['another board with the same model of modem', [pci(1), modem(1)], [pci(2), modem(1)], true],
  ['another board with the same USB adapter', [pci(1), usb(1)], [pci(2), usb(1)], true],
  ['a board with only USB adapters and the same modem', [usb(1), modem(1)], [usb(2), modem(1)], true],
  ['another guest with a default address', [QEMU, pci(1)], [QEMU, pci(2)], true],
  ['a machine whose only ID differs', [modem(1)], [modem(2)], true],
  ['the unchanged machine', [pci(1), modem(1)], [pci(1), modem(1)], false],
  ['the machine without its modem', [pci(1), modem(1)], [pci(1)], false],
  ['the machine before its adapter appears', [pci(1), modem(1)], [modem(1)], false],
  ['the machine that joined with only a modem', [modem(1)], [pci(1), modem(1)], false],
] as const) {
  test(`${name} ${isClone ? 'is a clone' : 'keeps its identity'}`, { skip }, (t) => {
    const sysfs = mkdtempSync(join(tmpdir(), 'xylem-sysfs-'));
    t.after(() => rmSync(sysfs, { recursive: true }));
    for (const [index, [address, uevent]] of present.entries()) {
      const adapter = join(sysfs, 'class', 'net', `eth${index}`);
      mkdirSync(join(adapter, 'device'), { recursive: true });
      for (const [file, text] of Object.entries({ address, addr_assign_type: '0', 'device/uevent': uevent }))
        writeFileSync(join(adapter, file), `${text}\n`);
    }
    // Every release writes device.json in this form.
    const hardware = joined.map(([address]) => hash('sha256', `xylem hardware ${address}`, 'base64url').slice(0, 22));
    const { primary, secondary } = readHardwareHashes(sysfs);
    assert.equal(isClonedDevice({ hardware }, primary, secondary), isClone);
  });
}
