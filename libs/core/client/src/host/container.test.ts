import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findContainerService, findServiceInput, readOverride, replacesNodesAtStart } from './container.ts';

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

test("variables configure a service only in that service's container", (t) => {
  process.env.XYLEM_DISCOVER_DOCKER_SOCKET = '/a.sock';
  t.after(() => delete process.env.XYLEM_DISCOVER_DOCKER_SOCKET);
  for (const [name, command, expected] of [
    ['leaf-agent', 'xylem leaf-agent -c /a.yaml', '/a.sock'],
    ['leaf-agent', 'xylem join --if-needed', '/a.sock'],
    ['root-proxy', 'xylem join --if-needed', undefined],
    ['leaf-agent', '/sbin/init', undefined],
  ])
    assert.equal(findServiceInput(name, '/a.yaml', command.split(' ')).env.XYLEM_DISCOVER_DOCKER_SOCKET, expected);
});

test('a flag overrides a variable', () => {
  const input = {
    argv: ['--leaf', 'b', '--switch-dir', '/a'],
    env: { XYLEM_SWITCH_DIR: '/b', XYLEM_IDENTITY_DIR: '/c' },
  };
  const read = (key) => readOverride(input, key.split('.'));
  assert.deepEqual(['switchDir', 'identity.dir', 'tls.key'].map(read), ['/a', '/c', undefined]);
});

test("only a join with --node replaces a container's nodes at each start", () => {
  for (const [command, expected] of [
    ['/usr/bin/xylem join --if-needed --node=photos=app:80', true],
    ['/sbin/docker-init -- xylem join --node photos=app:80', true],
    ['/usr/bin/xylem join --if-needed --discover=docker', false],
    ['/usr/bin/xylem leaf-agent --config /a.yaml', false],
    ['kubelet --node=a', false],
  ])
    assert.equal(replacesNodesAtStart(command.split(' ')), expected, command);
});
