import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findContainerService, readOverride } from './container.ts';

test("a container's service is found with its configuration file and flags", () => {
  const find = (command) => findContainerService('leaf-agent', command.split(' '));
  assert.deepEqual(find('/usr/bin/xylem leaf-agent --leaf berlin --config /etc/a.yaml'), {
    file: '/etc/a.yaml',
    argv: ['--leaf', 'berlin', '--config', '/etc/a.yaml'],
  });
  assert.equal(find('/sbin/docker-init -- xylem leaf-agent --config=/b.yaml').file, '/b.yaml');
  assert.equal(find('xylem leaf-agent -c /c.yaml').file, '/c.yaml');
  assert.equal(find('xylem leaf-agent').file, '/etc/xylem/leaf-agent.yaml');
  assert.equal(find('xylem root-proxy --id leaf-agent'), undefined);
  assert.equal(find('/sbin/init'), undefined);
});

test('a flag overrides a variable', () => {
  const input = {
    argv: ['--leaf', 'b', '--switch-dir', '/a'],
    env: { XYLEM_SWITCH_DIR: '/b', XYLEM_IDENTITY_DIR: '/c' },
  };
  const read = (key) => readOverride(input, key.split('.'));
  assert.deepEqual(['switchDir', 'identity.dir', 'tls.key'].map(read), ['/a', '/c', undefined]);
});
