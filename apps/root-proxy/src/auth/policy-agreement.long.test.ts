/**
 * Tests that `xylem policy check` agrees with actual enforcement. Random policies are set on a real registry, and each
 * query is sent both to its AdminService and, as a CONNECT request, to a real root proxy. No agent is running, so an
 * allowed dial ends with `no-such-leaf` and any other with `denied`.
 */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { formatSubject, formatTargetPattern } from '@xylem/policy';
import type { Policy, Rule, Subject, TargetPattern } from '@xylem/policy';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService } from '@xylem/wire/admin';
import * as fc from 'fast-check';
import { DOMAIN } from '../testing/credentials.ts';
import { World } from '../testing/world.ts';
import type { WorldProxy } from '../testing/world.ts';

const POLICIES = 1_000;
/** Number of policies that are merged and set together. A prefix gives each its own leaf clusters and groups. */
const CONCURRENCY = 20;
const QUESTIONS = 2;
/** The seed is fixed so that failures are reproducible. */
const SEED = 20_251_123;

// Use few names, so that rules often match queries. The registry also assigns groups to bob and carol.
const USERS = ['alice', 'bob', 'carol'] as const;
const KEPT_GROUPS: Readonly<Record<string, readonly string[]>> = { bob: ['ops'], carol: ['dba', 'web'] };
const user = fc.constantFrom(...USERS);
const group = fc.constantFrom('dba', 'ops', 'web');
const leaf = fc.constantFrom('berlin', 'tokyo', 'edge-1', 'edge-2');
const node = fc.constantFrom('db', 'db-1', 'vault', 'web');
const port = fc.constantFrom(22, 80, 5432);

const subject: fc.Arbitrary<Subject> = fc.oneof(
  { weight: 3, arbitrary: user.map((name): Subject => ({ kind: 'user', user: name })) },
  { weight: 4, arbitrary: group.map((name): Subject => ({ kind: 'group', group: name })) },
  { weight: 1, arbitrary: fc.constant<Subject>({ kind: 'everyone' }) },
);
const target: fc.Arbitrary<TargetPattern> = fc.record({
  node: fc.oneof(node, fc.constantFrom('*', 'db*', '*b', 'v*t')),
  ports: fc.option(fc.uniqueArray(port, { minLength: 1, maxLength: 2 }), { nil: undefined }),
});
const rule: fc.Arbitrary<Omit<Rule, 'name'>> = fc.record({
  effect: fc.constantFrom('allow', 'allow', 'deny'),
  subjects: fc.array(subject, { minLength: 1, maxLength: 3 }),
  leaves: fc.array(fc.oneof(leaf, fc.constantFrom('*', 'edge-*')), { minLength: 1, maxLength: 2 }),
  targets: fc.array(target, { minLength: 1, maxLength: 3 }),
});
const rules = fc.array(rule, { maxLength: 6 });
const groups = fc.dictionary(group, fc.uniqueArray(user, { maxLength: 2 }), { noNullPrototype: true });
const question = fc.record({ user, leaf, node, port });

interface Question {
  readonly user: string;
  readonly leaf: string;
  readonly node: string;
  readonly port: number;
}

type Random = Pick<Policy, 'groups' | 'rules'>;

const policies: fc.Arbitrary<Random> = fc.record({
  groups: groups.map((members) => new Map(Object.entries(members))),
  rules: rules.map((each) => each.map((one, index) => ({ ...one, name: `r${index}` }))),
});

function own(index: number, name: string): string {
  return `s${index}-${name}`;
}

function ownRule({ name, effect, subjects, leaves, targets }: Rule, index: number): object {
  return {
    name: own(index, name),
    [effect]: subjects.map((one) =>
      formatSubject(one.kind === 'group' ? { ...one, group: own(index, one.group) } : one),
    ),
    sites: leaves.map((pattern) => own(index, pattern)),
    nodes: targets.map(formatTargetPattern),
  };
}

describe('policy check and the CONNECT proxy', () => {
  let world: World;
  let proxy: WorldProxy;
  let admin: GrpcChannel;

  before(async () => {
    world = await World.create(undefined, 'rules: []');
    proxy = await world.proxy('p1');
    const tls = await world.credentials.source({ kind: 'user', user: 'admin@r1' });
    admin = new GrpcChannel({ address: `127.0.0.1:${world.registryPort}`, tls, serverName: `registry.${DOMAIN}` });
    for (const name of USERS) {
      const kept = KEPT_GROUPS[name] ?? [];
      const everywhere = Array.from({ length: CONCURRENCY }, (_, index) => kept.map((each) => own(index, each))).flat();
      const wish = { name, groups: everywhere, password: '', disabled: false };
      await admin.unary(AdminService.putUser, { ...wish, replace: true, keepGroups: false }, WAIT_MS);
    }
  });
  after(async () => {
    admin.close();
    await world.close();
  });

  async function set(together: readonly Random[], version: number): Promise<void> {
    const yaml = JSON.stringify({
      groups: Object.fromEntries(
        together.flatMap((policy, index) => [...policy.groups].map(([name, of]) => [own(index, name), of])),
      ),
      rules: together.flatMap((policy, index) => policy.rules.map((each) => ownRule(each, index))),
    });
    const request = { yaml, expectedVersion: BigInt(version - 1), checkOnly: false, allowShorter: true };
    const { problems } = await admin.unary(AdminService.setPolicy, request, WAIT_MS);
    assert.deepEqual(problems, []);
    await eventually(`version ${version}`, () => proxy.status().policyVersion === version);
  }

  async function isAllowedViaConnect(asked: Question): Promise<boolean> {
    const authority = `${asked.node}.${asked.leaf}:${asked.port}`;
    const login = `Proxy-Authorization: Bearer ${world.token(asked.user)}\r\n`;
    const socket = connect({ port: proxy.ports.public, host: '127.0.0.1' });
    socket.write(`CONNECT ${authority} HTTP/1.1\r\nHost: ${authority}\r\n${login}\r\n`);
    const answer = await text(socket);
    const [, status, outcome] = /^HTTP\/1\.1 (\d+) [^]*?\r\nXylem-Outcome: (\S+)\r\n/.exec(answer) ?? [];
    if (status === '403' && outcome === 'denied') return false;
    assert.equal(`${status} ${outcome}`, '404 no-such-leaf', answer);
    return true;
  }

  it(`agree on ${POLICIES} random policies`, async (t) => {
    const asked = fc.array(question, { minLength: QUESTIONS, maxLength: QUESTIONS });
    const cases = await fc.sample(fc.tuple(policies, asked), { numRuns: POLICIES, seed: SEED });
    const started = performance.now();
    let allowed = 0;
    // Version 1 is the initial, empty policy.
    for (let version = 2, next = 0; next < POLICIES; version += 1, next += CONCURRENCY) {
      const together = cases.slice(next, next + CONCURRENCY);
      await set(
        together.map(([policy]) => policy),
        version,
      );
      const questions = together.flatMap(([, each], index) =>
        each.map((one) => ({ ...one, leaf: own(index, one.leaf) })),
      );
      const answers = await Promise.all(
        questions.map(async (each) => {
          const request = { ...each, groups: [] };
          const check = await admin.unary(AdminService.checkPolicy, request, WAIT_MS);
          return { each, check, door: await isAllowedViaConnect(each) };
        }),
      );
      for (const { each, check, door } of answers) {
        assert.equal(check.version, BigInt(version));
        assert.equal(door, check.allowed, `${JSON.stringify(each)}: ${check.reason}`);
        if (door) allowed += 1;
      }
    }
    const seconds = ((performance.now() - started) / 1_000).toFixed(1);
    t.diagnostic(`${POLICIES * QUESTIONS} questions, ${allowed} allowed, in ${seconds} s`);
    assert.ok(allowed > POLICIES * QUESTIONS * 0.05, 'too few were allowed: the property says little');
  });
});
