import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { locateDockerSocket } from './discover.ts';

test("an agent in a container prefers Docker's socket in the host's directory", (t) => {
  const host = mkdtempSync(join(tmpdir(), 'xylem-host-'));
  t.after(() => rmSync(host, { recursive: true }));
  writeFileSync(join(host, 'docker.sock'), '');
  symlinkSync(join(host, 'not-mounted'), join(host, 'link.sock'));
  for (const [configured, isInContainer, expected] of [
    ['/docker.sock', true, `${host}/docker.sock`],
    ['unix:///docker.sock', true, `${host}/docker.sock`],
    ['/docker.sock', false, '/docker.sock'],
    ['/link.sock', true, '/link.sock'],
    ['/other.sock', true, '/other.sock'],
  ])
    assert.equal(locateDockerSocket(configured, isInContainer, host), expected);
});
