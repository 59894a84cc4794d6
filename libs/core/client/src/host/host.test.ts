import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { portProblem, writeConfig } from './service-directory.ts';
import { buildPortPrompt, readNodes, readPorts } from './nodes.ts';
import { renderHandoverSocket } from './handover-unit.ts';
import { renderUnitFile } from './systemd.ts';
import { renderWritableMounts } from './writable-mounts.ts';

const run = promisify(execFile);

const hasSystemd = await run('systemd-analyze', ['--version']).then(
  () => true,
  () => false,
);

test('systemd understands each unit and rates it as well sandboxed', { skip: !hasSystemd }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-unit-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  for (const needsLowPort of [false, true]) {
    const file = join(directory, `xylem-server-${String(needsLowPort)}.service`);
    const unit = { args: ['server', '--dir', '/var/lib/xylem/server'], description: 'Xylem server', needsLowPort };
    writeFileSync(
      file,
      renderUnitFile({ ...unit, directory: '/var/lib/xylem/server', hasTwoAccounts: needsLowPort }, [
        process.execPath,
        '/a b/100%.js',
      ]),
    );
    const { stderr } = await run('systemd-analyze', ['verify', '--man=no', '--recursive-errors=no', file]);
    assert.equal(stderr, '');
    const judged = await run('systemd-analyze', ['security', '--offline=true', '--threshold=30', '--no-pager', file]);
    assert.match(judged.stdout, /Overall exposure level for .*: [0-2]\.\d OK/);
  }
});

test(
  'systemd understands each unit of an agent, which restarts as the packaged one does',
  { skip: !hasSystemd },
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-unit-'));
    t.after(() => rmSync(directory, { recursive: true, force: true }));
    const unit = { args: ['leaf-agent'], description: 'Agent', directory: '/var/lib/xylem/leaf-agent', isAgent: true };
    const shared = /^(?:Wants|After|RestartKillSignal|KillMode|ExecStop|StopWhenUnneeded|FileDescriptorName)=.*/gm;
    const service = renderUnitFile(unit, [process.execPath]);
    assert.match(service, /^ExecPaths=\/var\/lib\/xylem\/leaf-agent$/m);
    const files = {
      'xylem-leaf-agent.service': service,
      'xylem-leaf-agent.socket': renderHandoverSocket(unit.directory),
    };
    for (const [name, text] of Object.entries(files)) {
      writeFileSync(join(directory, name), text);
      const packaged = readFileSync(join(import.meta.dirname, '../../../../../deploy/systemd', name), 'utf8');
      assert.deepEqual(text.match(shared), packaged.match(shared));
    }
    const paths = Object.keys(files).map((name) => join(directory, name));
    const { stderr } = await run('systemd-analyze', ['verify', '--man=no', '--recursive-errors=no', ...paths]);
    assert.equal(stderr, '');
  },
);

test('the packaged units make their mounts writable as the generated ones do', () => {
  for (const name of ['xylem-registry', 'xylem-root-proxy', 'xylem-leaf-agent']) {
    const packaged = readFileSync(join(import.meta.dirname, `../../../../../deploy/systemd/${name}.service`), 'utf8');
    assert.ok(packaged.includes(renderWritableMounts(`/var/lib/${name}`)), name);
    // With Type=simple, the command could run before the sandbox exists.
    assert.match(packaged, /^Type=exec$/m);
  }
});

test('parses --node values and reports invalid ones', () => {
  assert.deepEqual(readNodes(['web=127.0.0.1:22', 'web:80=10.0.0.5:8080']), [
    {
      name: 'web',
      ports: [
        { port: 22, address: '127.0.0.1:22' },
        { port: 80, address: '10.0.0.5:8080' },
      ],
    },
  ]);
  const others = readNodes(['dns=127.0.0.1:53/udp', 'docker=unix:/run/docker.sock', 'db=unix:/run/.s.PGSQL.5432']);
  assert.deepEqual(
    others.flatMap(({ ports }) => ports),
    [
      { port: '53/udp', address: '127.0.0.1:53' },
      { port: 80, address: 'unix:/run/docker.sock' },
      { port: 5_432, address: 'unix:/run/.s.PGSQL.5432' },
    ],
  );
  const forms = ['Web=A.lan:22/tcp', 'web:80=http://[::1]:8080/', 'web=a:30-39/udp', 'web:53/udp=a', 'web:1-2=a:3-4'];
  assert.deepEqual(readNodes(forms), [
    {
      name: 'web',
      ports: [
        { port: 22, address: 'a.lan:22' },
        { port: 80, address: '[::1]:8080' },
        { port: '30-39/udp', address: 'a:30-39' },
        { port: '53/udp', address: 'a' },
        { port: '1-2', address: 'a:3-4' },
      ],
    },
  ]);
  for (const wrong of ['web', 'web=22', 'w_b=a:1', 'web=a', 'web:53/tcp=a:53/udp', 'web=a:0', 'web:x=a:1']) {
    assert.throws(() => readNodes([wrong]), { message: /write name=host:port/ });
  }
});

test('lists the local listening ports and defaults to SSH', () => {
  const ports = [22, 5432];
  assert.match(buildPortPrompt(ports).text, /22 \(ssh\), 5432 \(postgres\)\n.*Enter for 22$/);
  assert.deepEqual(buildPortPrompt([80]).usual, []);
  assert.match(buildPortPrompt([]).text, /^no listening ports .*\nenter the ports to expose$/);
  assert.deepEqual(readPorts(' 22, 80 22'), [22, 80]);
  assert.deepEqual(readPorts('22/tcp 8000-8002'), [22, 8_000, 8_001, 8_002]);
  for (const wrong of ['', 'ssh', '70000']) assert.throws(() => readPorts(wrong), { message: /add --node/ });
});

const FIRST_OPEN_PORT = '/proc/sys/net/ipv4/ip_unprivileged_port_start';
const mayBindAll = process.getuid?.() !== 0 || Number(readFileSync(FIRST_OPEN_PORT, 'utf8')) < 2;

test('a port that only root may take is not called taken', { skip: mayBindAll }, async (t) => {
  t.after(() => process.seteuid?.(0));
  process.seteuid?.(65_534);
  assert.match((await portProblem(1)) ?? '', /^only root may listen on port 1;/);
});

test('a generated configuration file points to the help for its keys', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-config-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const file = join(directory, 'leaf-agent.yaml');
  writeConfig(file, 'xylem join', { leaf: 'berlin' });
  assert.match(
    readFileSync(file, 'utf8'),
    /^# Written by xylem join; .* xylem leaf-agent --help [^]*\nleaf: berlin\n$/,
  );
});

test('a node that is given as a URL with a path is accepted with a warning', (t) => {
  const write = t.mock.method(process.stderr, 'write', () => true);
  readNodes(['a=http://host/', 'b=host:53/udp', 'c=http://host:80/tcp', 'd=unix:/run/d.sock', 'e=unix:///run/e.sock']);
  assert.equal(write.mock.callCount(), 0);
  assert.deepEqual(readNodes(['web=http://host/wiki']), [{ name: 'web', ports: [{ port: 80, address: 'host:80' }] }]);
  assert.match(String(write.mock.calls[0]?.arguments[0]), /^warning: --node web has the path "\/wiki"/);
});
