import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { StreamPeer } from '@xylem/connection';
import type { MethodBinding } from '@xylem/grpc';
import { ExecutableCatalog } from '@xylem/service/executables';
import { identityUri } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { tunnel as wire } from '@xylem/wire';
import { ReleaseFileService, UpgradeService } from '@xylem/wire/upgrade';
import type { Tunnel } from '../tunnels/tunnel.ts';
import { addRemedy, UPGRADE_OPERATIONS } from './agent-upgrades.ts';
import type { UpgradeServices } from './agent-upgrades.ts';
import { bindMethods } from '@xylem/proxy/operations/operation';

const DOMAIN = 'xylem.internal';

function connect(methods: readonly MethodBinding[], caller: Identity) {
  const peer: StreamPeer = {
    address: '192.0.2.1:1',
    uris: [identityUri(caller, DOMAIN)],
    notBeforeMs: 0,
    notAfterMs: undefined,
    certificate: undefined,
    onEnding: () => () => undefined,
  };
  return async <Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
  ): Promise<Response> => {
    const binding = methods.find(({ path }) => path === method.path);
    assert.ok(binding?.call);
    const response = await binding.call(method.requestSerialize(request), { peer, metadata: () => undefined });
    return method.responseDeserialize(Buffer.from(response));
  };
}

/** Returns a root proxy without tunnels, whose peer has the only tunnel of berlin/a1. */
function startProxies(catalog = new ExecutableCatalog({ directory: import.meta.dirname, onInvalid() {} })) {
  const sent: unknown[] = [];
  const tunnel = { hello: { agent: 'a1', software: '1.0.0' }, send: (message: unknown) => sent.push(message) };
  const roles = { isAdmin: (user: string) => user === 'root', mayAudit: (user: string) => user === 'root' };
  const bind = (port: 'public' | 'peer', services: Omit<UpgradeServices, 'catalog'>): readonly MethodBinding[] =>
    bindMethods(UPGRADE_OPERATIONS, port, { ...services, catalog }, { domain: DOMAIN, roles, denied() {} });
  const leaves = new Map([['berlin', new Set([tunnel as unknown as Tunnel])]]);
  const unary = connect(bind('peer', { leaves, peers: { names: () => [], get: () => undefined } }), {
    kind: 'proxy',
    proxy: 'p1',
  });
  const peers = { names: () => ['p2'], get: () => ({ unary }) } as unknown as UpgradeServices['peers'];
  return { sent, methods: bind('public', { leaves: new Map(), peers }) };
}

for (const [platform, detail, hasRemedy] of [
  ['linux-x64', 'could not start: error while loading shared libraries: libatomic.so.1: cannot open', true],
  ['linux-x64', 'could not start: the executable, its loader or a library was not found', true],
  ['linux-arm64', 'exited with status 127', true],
  ['linux-x64', 'exited with status 12', false],
  ['darwin-arm64', 'exited with status 127', false],
] as const)
  test(`${hasRemedy ? 'names' : 'does not name'} the package of libatomic if a ${platform} build ${detail}`, () => {
    const report = addRemedy(wire.UpgradeStatus.fromPartial({ platform, detail }));
    assert.match(report?.detail.replace(detail, '') ?? '', hasRemedy ? /^; .* install the package libatomic1 / : /^$/);
  });

test('reaches an agent that has a tunnel only to another root proxy', async () => {
  const { sent, methods } = startProxies();
  const call = connect(methods, { kind: 'user', user: 'root' });
  const { agents } = await call(UpgradeService.describeAgents, { agents: ['berlin/a1', 'berlin/a2'] });
  assert.deepEqual(
    agents.map(({ agent, version }) => [agent, version]),
    [['berlin/a1', '1.0.0']],
  );
  assert.equal((await call(UpgradeService.deliverOrder, { agent: 'berlin/a2', order: 'x' })).delivered, false);
  assert.equal((await call(UpgradeService.deliverOrder, { agent: 'berlin/a1', order: 'y' })).delivered, true);
  assert.deepEqual(sent, [{ $case: 'upgradeOrder', value: { statement: 'y', release: undefined } }]);
});

test('refuses a user who is not an administrator', async () => {
  const call = connect(startProxies().methods, { kind: 'user', user: 'alice' });
  await assert.rejects(call(UpgradeService.describeAgents, { agents: [] }), {
    message: /only administrators/,
    reason: 'role',
  });
  await assert.rejects(call(UpgradeService.deliverOrder, { agent: 'berlin/a1', order: 'x' }), {
    message: /only administrators/,
    reason: 'role',
  });
  await assert.rejects(call(ReleaseFileService.read, { sha256: '', offset: 0 }), /may not call/);
});

test("the chunks of a release file follow the rate of the agent's link", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, 'now', () => nowMs);
  const catalog = { list: async () => [{ file: { sha256: 'a', path: process.execPath, size: 1_000_000 } }] };
  const call = connect(startProxies(catalog).methods, { kind: 'agent', leaf: 'berlin', agent: 'a1' });
  const download = async (bytesPerMs: number): Promise<number[]> => {
    const sizes: number[] = [];
    while (sizes.length < 10) {
      const { data } = await call(ReleaseFileService.read, { sha256: 'a', offset: 0 });
      sizes.push(data.length);
      nowMs += 300 + data.length / bytesPerMs;
    }
    return sizes;
  };
  assert.ok(Math.max(...(await download(8))) < 8_000);
  assert.equal((await download(10_000)).at(-1), 65_536);
});
