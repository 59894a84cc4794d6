import assert from 'node:assert/strict';
import { globSync, mkdtempSync, rmSync, utimesSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { removeOldHostFiles, writeDefaultPort } from './host-files.ts';

for (const hours of [-1, 0, 1])
  test(`only unused host files are removed if the file server's clock is ${hours} h behind`, (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-hosts-'));
    t.after(() => rmSync(directory, { recursive: true }));
    const list = (): string[] => globSync('*.conf', { cwd: directory });
    const old = Date.now() / 1_000 - 120;
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + hours * 3_600_000 });
    writeDefaultPort(directory, 'web.berlin', '22');
    const used = list();
    writeDefaultPort(directory, 'db.berlin', '22');
    for (const name of list()) utimesSync(join(directory, name), old, old);
    writeDefaultPort(directory, 'web.berlin', '22');
    removeOldHostFiles(directory);
    assert.deepEqual(list(), used);
  });
