import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { readHardwareIds } from './hardware.ts';

const skip = process.platform !== 'linux' && 'Only Linux has sysfs. Run the test there.';

test('hardware IDs are the serial number and the permanent addresses of physical adapters', { skip }, (t) => {
  const sysfs = mkdtempSync(join(tmpdir(), 'xylem-sysfs-'));
  t.after(() => rmSync(sysfs, { recursive: true }));
  assert.deepEqual(readHardwareIds(sysfs).primary, []);
  const files = {
    'firmware/devicetree/base/serial-number': '10000000a3e1\0',
    'class/net/eth0/device': '',
    'class/net/eth0/addr_assign_type': '0\n',
    'class/net/eth0/address': 'dc:a6:32:00:00:01\n',
    'class/net/randomized/device': '',
    'class/net/randomized/addr_assign_type': '1\n',
    'class/net/randomized/address': '02:00:00:00:00:02\n',
    'class/net/virtual/addr_assign_type': '0\n',
    'class/net/virtual/address': '02:00:00:00:00:03\n',
    'class/net/blank/device': '',
    'class/net/blank/addr_assign_type': '0\n',
    'class/net/blank/address': '00:00:00:00:00:00\n',
  };
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(sysfs, name)), { recursive: true });
    writeFileSync(join(sysfs, name), text);
  }
  assert.deepEqual(readHardwareIds(sysfs).primary, ['10000000a3e1', 'dc:a6:32:00:00:01']);
});
