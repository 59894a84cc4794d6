/** Tests the errors for an option that names the wrong kind of file. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { runCommand } from '../testing/run.ts';

const directory = mkdtempSync(join(tmpdir(), 'xylem-wrong-file-'));
after(() => rmSync(directory, { recursive: true }));

test("doctor --config with an agent's configuration suggests --dir", async () => {
  const file = join(directory, 'leaf-agent.yaml');
  writeFileSync(file, 'root: [127.0.0.1:1]\nleaf: berlin\nagent: a1\n');
  const { status, err } = await runCommand(['doctor', '--config', file]);
  assert.equal(status, 2);
  assert.match(err, /configures a service; to check that service, run: xylem doctor --dir \S*xylem-wrong-file-[^/]+$/);
});

test('agents upgrade --from with an executable names the files that it accepts', async () => {
  const file = join(directory, 'xylem');
  writeFileSync(file, Buffer.alloc(2 * 1024 * 1024));
  const { status, err } = await runCommand(['agents', 'upgrade', '--all', '--from', file]);
  assert.equal(status, 2);
  assert.match(err, /it is neither a checksum file nor a \.gz release file; set --from to a release's SHA256SUMS/);
});
