import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { probeDockerSocket, probeNodes } from './probes.ts';

test('in a container, an unreachable node and a missing Docker socket are explained', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-doctor-'));
  const [open, missing] = [join(directory, 'open.sock'), join(directory, 'missing.sock')];
  const engine = createServer((socket) => socket.destroy());
  await once(engine.listen(open), 'listening');
  t.after(() => {
    engine.close();
    rmSync(directory, { recursive: true });
  });
  for (const [enabled, socket, isInContainer, expected] of [
    [true, missing, true, ['warn']],
    [true, missing, false, []],
    [false, missing, true, []],
    [true, open, true, []],
    [true, `unix://${open}`, true, []],
  ]) {
    const findings = await probeDockerSocket({ discover: { docker: { enabled, socket } } }, isInContainer);
    assert.deepEqual(
      findings.map(({ state }) => state),
      expected,
    );
  }
  const config = { leaf: 'home', nodes: [{ name: 'wiki', ports: [{ port: 80, address: `unix:${missing}` }] }] };
  for (const isInContainer of [true, false]) {
    const [{ text }] = await probeNodes(config, isInContainer);
    assert.equal(text.includes('share a Docker network'), isInContainer);
  }
});
