import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import type { MethodDefinition } from '@grpc/grpc-js';
import { GrpcChannel } from '@xylem/grpc';
import { memoryTlsSource } from '@xylem/pki';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, ResourceService, resources } from '@xylem/wire/admin';
import { DOMAIN } from '../../testing/enrolment.ts';
import { openResourceBench } from '../../testing/resource-bench.ts';
import { embedded } from '../../testing/world.ts';

const policyWith = (value: string, port = 80): string => `admins: [ada]
auditors: [ada, eve]
apps:
  a.example.com: { upstream: 'http://web.berlin:${port}', requestHeaders: { X-Key: ${value} } }
`;

test('auditors see no value of a request header, and their copy cannot overwrite one', async (t) => {
  const bench = await openResourceBench(t, await embedded(t));
  for (const name of ['ada', 'eve']) await bench.putUser(name);
  await bench.setPolicy(policyWith('secret-1'));
  await bench.call(AdminService.setPolicy, { yaml: policyWith('secret-2'), expectedVersion: 1n, checkOnly: false });
  await eventually(() => bench.registry.services.activePolicy.mayAudit('eve'));
  const readAs = async (user: string) => {
    const { trust: ca, certificate: cert, key } = await bench.logIn(user);
    const tls = memoryTlsSource({ ca, cert, key: key.reveal() });
    const channel = new GrpcChannel({
      address: `127.0.0.1:${bench.registry.port}`,
      tls,
      serverName: `registry.${DOMAIN}`,
    });
    t.after(() => channel.close());
    const call = <In, Out>(method: MethodDefinition<In, Out>, request: In) => channel.unary(method, request, 20_000);
    const text = JSON.stringify({ kind: 'Policy', text: policyWith('other', 81) });
    const desired = resources.DesiredResources.fromPartial({ files: [{ path: 'policy.json', text }] });
    return {
      current: (await call(AdminService.getPolicy, { version: 0n })).yaml,
      earlier: (await call(AdminService.getPolicy, { version: 1n })).yaml,
      exported: (await call(ResourceService.exportResources, { owner: '' })).files.map((file) => file.text).join(''),
      compared: JSON.stringify(await call(ResourceService.diffResources, { desired })),
    };
  };
  for (const text of Object.values(await readAs('ada'))) assert.match(text, /X-Key: secret-/);
  const shown = await readAs('eve');
  for (const text of Object.values(shown)) {
    assert.match(text, /X-Key: .*hidden from auditors/);
    assert.doesNotMatch(text, /secret-/);
  }
  const refusal = /requestHeaders of a.example.com are hidden in this copy/;
  assert.match((await bench.setPolicy(shown.current)).problems.join(), refusal);
  const edited = await bench.tryApply(shown.exported);
  assert.match(JSON.stringify(edited.plan?.problems), refusal);
  const logged = JSON.stringify(bench.readAudit());
  assert.ok(logged.includes(hash('sha256', policyWith('"(hidden from auditors)"'))));
  assert.ok(!logged.includes(hash('sha256', policyWith('secret-2'))), 'an auditor could test guesses at the value');
});

test("an export's revision does not depend on a hidden value, but changes with it", async (t) => {
  const readRevisions = async (...values: string[]): Promise<string[]> => {
    const bench = await openResourceBench(t, await embedded(t));
    const revisions = [];
    for (const value of values) {
      const expectedVersion = BigInt(revisions.length);
      await bench.call(AdminService.setPolicy, { yaml: policyWith(value), expectedVersion, checkOnly: false });
      revisions.push((await bench.call(ResourceService.exportResources, { owner: '' })).revision);
    }
    return revisions;
  };
  const [first, second] = await readRevisions('secret-1', 'secret-2');
  assert.notEqual(first, second);
  assert.deepEqual(await readRevisions('secret-3'), [first]);
});
