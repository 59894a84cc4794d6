import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, test } from 'node:test';
import { buildSessionProof, SigningRegistry } from '@xylem/agent/testing/registry';
import { createSignedDialRequest, unsignedDial } from '@xylem/pki/statements';
import type { SessionStatement } from '@xylem/pki/statements';
import { CertificateIssuer, createRootCa, loginRevocationName } from '@xylem/pki';
import type { Policy } from '@xylem/policy';
import { carry } from '@xylem/wire';
import type { tunnel } from '@xylem/wire';
import { RootAddresses } from '@xylem/net';
import { startTestAgent, startTestNode } from './testing/agent.ts';
import type { TestAgent, TestNode } from './testing/agent.ts';
import { makeIdentity, onlyProxy, proxyInfo, promptly, startScriptedRoot } from './testing/root.ts';
import type { Answer, PendingDial, ScriptedRoot, ScriptedTunnel, TestIdentity } from './testing/root.ts';

/** Checks the agent against a root proxy that has a valid certificate but forges users and membership. */

const { OutcomeCode } = carry;
const DENIED = OutcomeCode.OUTCOME_CODE_DENIED;
const CONNECTED = OutcomeCode.OUTCOME_CODE_CONNECTED;
const MINUTE_MS = 60_000;
const LOGIN_AT_MS = Date.now() - MINUTE_MS;
const untrustedKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
  type: 'spki',
  format: 'der',
});

describe('an agent with a malicious root proxy', () => {
  let identity: TestIdentity;
  let tempDir: string;
  let root: ScriptedRoot;
  let node: TestNode;
  let agent: TestAgent;
  let tunnel: ScriptedTunnel;
  let serial = 0;

  before(async () => {
    identity = await makeIdentity('berlin', 'a1');
    tempDir = mkdtempSync(join(tmpdir(), 'xylem-permission-'));
  });
  after(() => {
    identity.remove();
    rmSync(tempDir, { recursive: true });
  });
  const audit = (): string => join(tempDir, `audit-${serial}.jsonl`);
  beforeEach(async () => {
    serial += 1;
    root = await startScriptedRoot(identity.authority);
    node = await startTestNode();
    agent = await startTestAgent({
      identity,
      rootPort: root.port,
      changes: { audit: { file: audit(), required: false } },
      nodes: [
        {
          name: 'web',
          ports: [
            { port: 80, address: node.address },
            { port: 443, address: node.address },
          ],
        },
        { name: 'db', ports: [{ port: 5432, address: node.address }] },
      ],
    });
    tunnel = await root.attached();
    tunnel.accept();
    await promptly(agent.log.has({ event: 'claim.granted' }), 'the claim');
    await promptly(agent.log.has({ event: 'gossip.received' }), 'the first gossip');
  });
  afterEach(async () => {
    await agent.agent.stop();
    await root.close();
    await node.close();
  });

  const wanted = (name = 'web', port = 80): PendingDial => ({ target: { leaf: 'berlin', node: name, port } });
  const outcomeFor = (request: PendingDial, userRequest?: carry.UserRequest): Promise<Answer> =>
    tunnel.dial(request, userRequest);
  /** Returns a dial request signed by a user's client, with its certificates. */
  const signedBy = async (user: string, name = 'web', port = 80): Promise<carry.UserRequest> => {
    const { ca, cert, key } = await identity.authority.issue({ kind: 'user', user }, 60 * MINUTE_MS);
    const own = { ca, cert, key: key.reveal() };
    const asked = createSignedDialRequest(own, 'xylem.internal', 'p1', { leaf: 'berlin', node: name, port });
    assert.ok(typeof asked !== 'string');
    return asked;
  };
  const ALICE = { user: 'alice', leaf: 'berlin', node: 'web', port: 80 };
  const tell = async (policy: string): Promise<void> => {
    tunnel.send({ $case: 'leafPolicy', value: { statement: policy } });
    // The agent handles control messages in order.
    tunnel.send({ $case: 'ping', value: { nonce: 99n } });
    while ((await tunnel.next('pong')).value.nonce !== 99n);
  };
  const auditLines = async (): Promise<Record<string, unknown>[]> => {
    await agent.agent.stop();
    return readFileSync(audit(), 'utf8')
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => JSON.parse(line));
  };

  test('allows a dial with a user signature or a session at the root proxy', async () => {
    assert.equal((await outcomeFor(wanted(), await signedBy('ada'))).code, CONNECTED);
    assert.equal((await outcomeFor(wanted(), buildSessionProof(root.registry.session(), ALICE))).code, CONNECTED);
    assert.equal(node.connections, 2);
    const allowed = (await auditLines()).filter(({ kind }) => kind === 'dial.allowed');
    assert.deepEqual(
      allowed.map(({ actor }) => actor),
      ['user/ada', 'user/alice'],
    );
  });

  test('allows a signed session dial forwarded by another root proxy', async () => {
    const session = root.registry.session({ proxy: 'p2' });
    assert.equal((await outcomeFor(wanted(), buildSessionProof(session, ALICE, 'p2'))).code, CONNECTED);
  });

  const unsigned = (proxy: string): carry.UserRequest => ({
    who: { $case: 'session', value: root.registry.session({ proxy }) },
    signature: unsignedDial(proxy, 80),
  });

  test('allows an unsigned dial from the root proxy that holds the session', async () => {
    assert.equal((await outcomeFor(wanted(), unsigned('p1'))).code, CONNECTED);
  });

  const restrictedSession = (only: string): carry.UserRequest =>
    buildSessionProof(root.registry.session({ only }), ALICE);

  test('allows an anonymous dial to a target that a user has published', async () => {
    assert.equal((await outcomeFor(wanted(), restrictedSession('web.berlin:80'))).code, CONNECTED);
  });

  const LIES: readonly (readonly [what: string, make: () => carry.UserRequest | Promise<carry.UserRequest>])[] = [
    ['no user', () => ({ who: undefined, signature: undefined })],
    ['a user by a text that is no session', () => buildSessionProof('a.b.c', ALICE)],
    ['a user by a statement of another kind', () => buildSessionProof(root.registry.leafPolicy(), ALICE)],
    [
      'a user whose session at another root proxy it has seen',
      () => ({ who: { $case: 'session', value: root.registry.session({ proxy: 'p2' }) }, signature: undefined }),
    ],
    ['a user of another root proxy, which has not signed', () => unsigned('p2')],
    [
      'a user whose session at another root proxy it has seen, by a key of its own',
      () => buildSessionProof(root.registry.session({ proxy: 'p2', key: untrustedKey }), ALICE),
    ],
    [
      'a user by a certificate alone, which everybody may have seen',
      async () => ({ ...(await signedBy('ada')), signature: undefined }),
    ],
    [
      'a user by a certificate, without a signature',
      async () => ({ ...(await signedBy('ada')), signature: unsignedDial('p1', 80) }),
    ],
    [
      'a user in whose name another one signed',
      async () => ({ who: (await signedBy('ada')).who, signature: (await signedBy('eve')).signature }),
    ],
    ['a user who asked for another node', () => signedBy('ada', 'db', 5432)],
    ['a user who asked for another port', () => signedBy('ada', 'web', 443)],
    ['a user who has published another node', () => restrictedSession('db.berlin:5432')],
    [
      'a user whom another authority vouches for',
      async () => {
        const untrusted = SigningRegistry.of(
          new CertificateIssuer({ domain: 'xylem.internal', root: await createRootCa('xylem.internal') }),
        );
        return buildSessionProof(untrusted.session(), ALICE);
      },
    ],
  ];
  for (const [what, make] of LIES) {
    test(`A26: rejects a dial for ${what}, and attributes it to the root proxy`, async () => {
      const { code } = await outcomeFor(wanted(), await make());
      assert.equal(code, DENIED);
      assert.equal(node.connections, 0);
      const lines = (await auditLines()).filter(({ kind }) => kind === 'dial.unproven' || kind === 'dial.denied');
      assert.deepEqual(
        lines.map(({ actor }) => actor),
        ['proxy/p1', 'proxy/p1'],
      );
    });
  }

  test('A16: accepts a signed dial once and audits the replay', async () => {
    const request = wanted();
    const asked = await signedBy('ada');
    const { code, lane } = await outcomeFor(request, asked);
    assert.equal(code, CONNECTED);
    assert.equal((await outcomeFor(request, asked)).code, DENIED);
    await promptly(agent.log.has({ event: 'dial.unproven', cause: 'replay' }), 'the first replay');
    await promptly(agent.log.has({ event: 'grant.refused', cause: 'replay' }), 'the refusal');
    assert.deepEqual((await outcomeFor(wanted(), asked)).detail, 'replayed dial: its nonce was already used');
    lane?.fail('cancelled', 'by its user');
    await promptly(agent.log.has({ event: 'connection.closed' }), 'the end of the connection');
    assert.equal((await outcomeFor(request, asked)).code, DENIED);
    assert.equal(node.connections, 1);
    assert.equal((await auditLines()).filter(({ kind }) => kind === 'dial.unproven').length, 3);
  });

  test('A16: concurrent replays of a dial result in one connection', async () => {
    const asked = unsigned('p1');
    const answers = await Promise.all(Array.from({ length: 5 }, () => outcomeFor(wanted(), asked)));
    assert.equal(answers.filter(({ code }) => code === CONNECTED).length, 1);
  });

  test('A16: rejects expired and not yet valid sessions', async () => {
    for (const shiftMs of [-12 * MINUTE_MS, 3 * MINUTE_MS]) {
      const elsewhen = SigningRegistry.of(identity.authority, () => Date.now() + shiftMs);
      const { code, detail } = await outcomeFor(wanted(), buildSessionProof(elsewhen.session(), ALICE));
      assert.equal(code, DENIED);
      assert.match(detail, /expired|in the future/);
    }
    assert.equal(node.connections, 0);
    assert.equal((await auditLines()).filter(({ kind }) => kind === 'dial.unproven').length, 0);
  });

  for (const [what, pausedMs, actor] of [
    ['signature', 2 * MINUTE_MS, 'user/ada'],
    ['certificate', 120 * MINUTE_MS, 'proxy/p1'],
  ] as const) {
    test(`does not blame the root proxy for a ${what} that expired while the agent was paused`, async (t) => {
      const asked = await signedBy('ada');
      const realNow = Date.now;
      const clock = t.mock.method(Date, 'now', () => realNow() + pausedMs);
      assert.equal((await outcomeFor(wanted(), asked)).code, DENIED);
      clock.mock.restore();
      await promptly(agent.log.has({ event: 'connection.refused', cause: 'stale' }), 'the warning');
      assert.equal(node.connections, 0);
      const dials = (await auditLines()).filter(({ kind }) => String(kind).startsWith('dial.'));
      assert.deepEqual(
        dials.map((line) => [line['kind'], line['actor']]),
        [['dial.denied', actor]],
      );
    });
  }

  const REVOCATIONS: readonly (readonly [identity: string, changes: Partial<SessionStatement>])[] = [
    ['user/alice', {}],
    [loginRevocationName('user/alice', LOGIN_AT_MS), {}],
    ['proxy/p2', { proxy: 'p2' }],
  ];
  for (const [revoked, changes] of REVOCATIONS) {
    test(`A26: refuses a session from the moment that ${revoked} is revoked`, async () => {
      const session = root.registry.session({ loginAtMs: LOGIN_AT_MS, ...changes });
      assert.equal((await outcomeFor(wanted(), buildSessionProof(session, ALICE))).code, CONNECTED);
      await tell(root.registry.leafPolicy({ revision: 2n, revoked: new Map([[revoked, Date.now() + 1]]) }));
      const { code, detail } = await outcomeFor(wanted(), buildSessionProof(session, ALICE));
      assert.equal(code, DENIED);
      assert.equal(detail, revoked.startsWith('login/') ? 'user/alice logged out' : `${revoked} was revoked`);
    });
  }

  test('A26: rejects the signature of a revoked user', async () => {
    const asked = await signedBy('ada');
    await tell(root.registry.leafPolicy({ revision: 2n, revoked: new Map([['user/ada', Date.now() + 1_000]]) }));
    assert.equal((await outcomeFor(wanted(), asked)).detail, 'user/ada was revoked');
  });

  test('A26: rejects dials that the signed policy does not allow for the user', async () => {
    const rule = {
      name: 'web',
      effect: 'allow',
      subjects: [{ kind: 'group', group: 'dba' }],
      leaves: ['berlin'],
      targets: [{ node: 'web', ports: [80] }],
    } as const;
    const policy: Policy = {
      groups: new Map([['dba', ['alice']]]),
      admins: [],
      rules: [rule],
      cutOpenConnections: true,
    };
    await tell(root.registry.leafPolicy({ revision: 2n, policy }));
    assert.equal((await outcomeFor(wanted())).code, CONNECTED);
    // Replaying an older policy that allows everything has no effect.
    await tell(root.registry.leafPolicy({ revision: 1n }));
    const denied = [
      await outcomeFor(wanted('web', 443)),
      await outcomeFor(wanted('db', 5432)),
      await outcomeFor(wanted(), await signedBy('bob')),
    ];
    for (const { code, detail } of denied) {
      assert.equal(code, DENIED);
      assert.match(detail, /^no rule of the policy allows/);
    }
    assert.equal(node.connections, 1);
    const lines = (await auditLines()).filter(({ kind }) => kind === 'dial.denied');
    assert.deepEqual(
      lines.map(({ actor }) => actor),
      ['user/alice', 'user/alice', 'user/bob'],
    );
  });

  test('rejects all dials until it has received a policy', async () => {
    const other = await startScriptedRoot(identity.authority, 'p2');
    const second = await startTestAgent({ identity, rootPort: other.port });
    const silent = await other.attached();
    silent.welcome();
    silent.send({ $case: 'claimGranted', value: {} });
    const { code, detail } = await silent.dial(wanted());
    assert.equal(code, OutcomeCode.OUTCOME_CODE_OVERLOADED);
    assert.match(detail, /no policy signed by a registry/);
    await second.agent.stop();
    await other.close();
  });

  test('A26: rejects unlisted targets regardless of the policy', async () => {
    assert.equal((await outcomeFor(wanted('vault', 22))).code, OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE);
    assert.equal((await outcomeFor(wanted('web', 22))).code, OutcomeCode.OUTCOME_CODE_NO_SUCH_NODE);
    assert.equal(node.connections, 0);
  });

  describe('forged addresses', () => {
    const CASES = {
      'that were altered': () => {
        const [header, , signature] = root.registry.addresses('127.0.0.1:1').split('.');
        return [header, root.registry.addresses('127.0.0.1:2').split('.')[1], signature].join('.');
      },
      'in a statement of another type': () => root.registry.statement(1n, []),
      'that another authority signed': async () => {
        const other = new CertificateIssuer({ domain: 'xylem.internal', root: await createRootCa('xylem.internal') });
        return SigningRegistry.of(other).addresses('127.0.0.1:2');
      },
    };
    for (const [what, make] of Object.entries(CASES)) {
      test(`A248: learns no addresses ${what}`, async () => {
        for (const addressStatement of [root.registry.addresses('127.0.0.1:1'), await make()])
          tunnel.send({
            $case: 'discoveryRequest',
            value: { ...onlyProxy(root.registry, 'p1', 200n), addressStatement },
          });
        await promptly(agent.log.has({ event: 'gossip.rejected', proxy: 'p1' }), 'the refusal');
        assert.deepEqual(new RootAddresses(identity.directory).known.slice(1), ['127.0.0.1:1']);
      });
    }
  });

  describe('forged gossip', () => {
    const revision = 99n;
    const forged = (statement: string, members = [proxyInfo('p1'), proxyInfo('evil')]): tunnel.DiscoveryRequest => ({
      revision,
      proxies: members,
      statement,
    });
    const CASES: readonly (readonly [
      what: string,
      make: () => tunnel.DiscoveryRequest | Promise<tunnel.DiscoveryRequest>,
    ])[] = [
      ['that nobody signed', () => forged('')],
      ['with the statement of another list', () => forged(root.registry.statement(revision, [proxyInfo('p1')]))],
      [
        'with the statement of another revision',
        () => forged(root.registry.statement(98n, [proxyInfo('p1'), proxyInfo('evil')])),
      ],
      [
        'that another authority signed',
        async () => {
          const other = SigningRegistry.of(
            new CertificateIssuer({ domain: 'xylem.internal', root: await createRootCa('xylem.internal') }),
          );
          return other.snapshot(revision, [proxyInfo('p1'), proxyInfo('evil')]);
        },
      ],
      [
        'of more root proxies than there may be',
        () =>
          forged(
            'x',
            Array.from({ length: 5_000 }, (_, index) => proxyInfo(`evil-${index}`)),
          ),
      ],
      ['of the greatest revision there is', () => ({ revision: 2n ** 64n - 1n, proxies: [], statement: '' })],
    ];
    for (const [what, make] of CASES) {
      test(`A15: ignores gossip ${what} and flags the tunnel`, async () => {
        const { entries, revision: believed } = agent.agent.status();
        tunnel.send({ $case: 'discoveryRequest', value: await make() });
        await promptly(agent.log.has({ event: 'gossip.rejected', proxy: 'p1' }), 'the refusal');
        const now = agent.agent.status();
        assert.deepEqual(
          [now.entries.map(({ proxy }) => proxy), now.revision],
          [entries.map(({ proxy }) => proxy), believed],
        );
        // During the backoff, even valid gossip from this tunnel is ignored.
        tunnel.send({ $case: 'discoveryRequest', value: onlyProxy(root.registry, 'p1', 200n) });
        assert.equal((await outcomeFor(wanted())).code, CONNECTED, 'the tunnel itself goes on');
        assert.deepEqual(agent.agent.status().revision, believed);
        const lines = (await auditLines()).filter(({ kind }) => kind === 'gossip.refused');
        assert.equal(lines.length, 1);
      });
    }

    test('A15: validly signed gossip of an older revision does not restore removed members', async () => {
      const { revision: believed } = agent.agent.status();
      const value = root.registry.snapshot(9n, [proxyInfo('p1'), proxyInfo('gone')]);
      tunnel.send({ $case: 'discoveryRequest', value });
      tunnel.send({ $case: 'discoveryRequest', value: onlyProxy(root.registry, 'p1', 12n) });
      await promptly(agent.log.has({ event: 'gossip.received', revision: 12 }), 'the gossip behind it');
      assert.notEqual(agent.agent.status().revision, believed);
      assert.deepEqual(
        agent.agent.status().entries.map(({ proxy }) => proxy),
        ['p1'],
      );
    });
  });
});
