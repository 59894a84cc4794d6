import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import type { Identity } from '@xylem/pki';
import { createRecordingId } from './id.ts';
import { groupRecordingFiles } from './listing.ts';
import { openRecording } from './reading.ts';
import { formatEvent, SegmentChain } from './segment.ts';

const domain = 'xylem.internal';
const HOUR_MS = 3_600_000;
const [issuer, oldIssuer] = await Promise.all(
  [0, 1].map(async () => new CertificateIssuer({ domain, root: await createRootCa(domain) })),
);
const about = { user: 'bob', login: 'deploy', address: 'web.berlin:22', startedAtMs: Date.now() };
const ID = createRecordingId(Date.now());

async function credentials(identity: Identity = { kind: 'agent', leaf: 'berlin', agent: 'a1' }, by = issuer) {
  const { cert, ca, key } = await by.issue(identity, HOUR_MS);
  return { cert, ca, key: key.reveal() };
}
const berlin = await credentials();

/** Returns one segment for each character. */
async function record(text: string, { own = (_index: number) => berlin, header = {} } = {}): Promise<string[]> {
  const segments: string[] = [];
  const chain = new SegmentChain({
    header: { id: ID, ...about, ...header },
    own: () => own(segments.length),
    recipients: () => [],
  });
  for (const [index, character] of Array.from(text).entries())
    segments.push(String(await chain.append(formatEvent(index, 'o', character), index, index === text.length - 1)));
  return segments;
}

async function open(parts: string[][], { id = ID, file = {}, source = {}, trust = {} } = {}) {
  const files = parts.map((segments, index) => ({
    ...{ ...about, id: `f${index}`, partOf: id, proxy: 'p1', isArchived: false, durationMs: 1, bytes: 1 },
    ...{ isRunning: false, content: Buffer.from(`{"version":2}\n${segments.join('')}`), ...file },
  }));
  const { verdict, events } = await openRecording(
    groupRecordingFiles(files)[0],
    {
      ...{ answered: ['p1'], silent: [], read: async ({ content }) => content, ...source },
      fetchTrust: async () => ({ domain, trust: issuer.ca, rootProxies: [], ...trust }),
    },
    [],
  );
  const played = events.map(([, code, data]) => (code === 'o' ? data : '|')).join('');
  return { ...verdict, outcome: [verdict.status, played, ...verdict.problems.map(({ code }) => code)] };
}

const [a, b, c, d] = await record('abcd');
const P2_DOWN = { rootProxies: [{ name: 'p2', notAfterMs: Date.now() + HOUR_MS }] };

test('parts play as one in any order, also if they overlap or one ends within a segment', async () => {
  const { outcome, summary } = await open([
    [b, c, d],
    [a, b, c.slice(0, 30)],
  ]);
  assert.deepEqual(outcome, ['verified', 'abcd']);
  assert.match(summary, /signed by agent a1 of site berlin/);
});

test('A180: a dropped segment is reported and marked, and the others play', async () => {
  const { outcome, problems } = await open([[a, d]]);
  assert.deepEqual(outcome, ['damaged', 'a|d', 'missing']);
  assert.equal(problems[0].detail, 'segments 1 to 2 are missing');
  assert.deepEqual((await open([[b, c, d]])).outcome, ['damaged', '|bcd', 'missing']);
  assert.deepEqual((await open([[]])).outcome, ['damaged', '', 'missing']);
});

test('A181: an altered, renumbered, reordered or added segment is reported, even during an outage', async () => {
  for (const trust of [{}, P2_DOWN]) {
    const outcomeOf = async (...segments: string[]) => (await open([segments], { trust })).outcome;
    assert.deepEqual(await outcomeOf(a, b.replace('"b"', '"x"'), c, d), ['damaged', 'a|cd', 'altered']);
    assert.deepEqual(await outcomeOf(a.replace('bob', 'eve'), b, c, d), ['damaged', '|bcd', 'altered']);
    assert.deepEqual(await outcomeOf(a, '[1,"o","x"]\n', b, c, d), ['damaged', 'a|cd', 'altered']);
    assert.deepEqual(await outcomeOf(a, c.replace('sequence\\":2', 'sequence\\":1')), ['damaged', 'a', 'altered']);
    assert.deepEqual(await outcomeOf(a, c, b, d), ['damaged', 'abcd', 'reordered']);
    assert.deepEqual(await outcomeOf(a, b, c, d, '[9,"o","x"]\n'), ['damaged', 'abcd', 'altered']);
  }
});

test('A182: a truncated recording is never reported as verified', async () => {
  assert.deepEqual((await open([[a, b]])).outcome, ['unfinished', 'ab']);
  assert.deepEqual((await open([[a, b]], { file: { isRunning: true } })).outcome, ['running', 'ab']);
  const declaredLast = b.replace('\\"signature', '\\"last\\":true,\\"signature');
  assert.deepEqual((await open([[a, declaredLast]])).outcome, ['damaged', 'a', 'altered']);
});

test('A182: a recording cannot pass as another, as unsigned, or under a new signature', async () => {
  const other = await record('xy', { header: { id: createRecordingId(Date.now()) } });
  assert.deepEqual((await open([other])).outcome, ['damaged', '', 'altered']);
  assert.deepEqual((await open([[a, b, c, d]], { file: { user: 'eve' } })).outcome, ['damaged', 'abcd', 'substituted']);
  const stripped = { id: ID, partOf: undefined };
  assert.deepEqual((await open([['[0,"o","a"]\n']], { file: stripped })).outcome, ['damaged', '', 'stripped']);
  for (const identity of [
    { kind: 'proxy', proxy: 'p1' },
    { kind: 'agent', leaf: 'paris', agent: 'a1' },
  ] as const) {
    const forger = await credentials(identity);
    const forged = await record('xy', { own: () => forger });
    assert.deepEqual((await open([forged])).outcome, ['damaged', '', 'substituted']);
    assert.deepEqual((await open([forged.slice(1)])).outcome, ['damaged', '', 'missing', 'substituted']);
    const mixed = await open([forged, [a, b, c, d]]);
    assert.deepEqual(mixed.outcome.slice(0, 2), ['damaged', 'abcd']);
  }
  const [, , forked] = await record('axyz');
  assert.deepEqual((await open([[a, b, forked, d]])).outcome, ['damaged', 'ab|d', 'substituted']);
});

test("A182: today's key cannot sign a recording of last month", async () => {
  const id = createRecordingId(Date.now() - 720 * HOUR_MS);
  const { outcome } = await open([await record('x', { header: { id } })], { id });
  assert.deepEqual(outcome, ['damaged', '', 'substituted']);
});

test('a gap or a missing end is put down to a root proxy that is down or silent', async () => {
  const down = await open([[c, d]], { trust: P2_DOWN });
  assert.deepEqual(down.outcome, ['incomplete', '|cd', 'missing']);
  assert.match(down.summary, /root proxy p2 is not connected to the root cluster/);
  const silent = [{ name: 'p2', detail: 'root proxy p2 did not respond' }];
  assert.deepEqual((await open([[a]], { source: { silent } })).outcome, ['incomplete', 'a']);
  assert.deepEqual((await open([[a, b, c, d]], { trust: P2_DOWN })).outcome, ['verified', 'abcd']);
  const goneBefore = { rootProxies: [{ name: 'p2', notAfterMs: Date.now() - HOUR_MS }] };
  assert.equal((await open([[c, d]], { trust: goneBefore })).status, 'damaged');
});

test('a recording that spans a rotation verifies, and is flagged once the old root is distrusted', async () => {
  const old = await credentials(undefined, oldIssuer);
  const segments = await record('abcd', { own: (index) => (index < 2 ? old : berlin) });
  const outcomeWith = async (trust: object, from = 0) => (await open([segments.slice(from)], { trust })).outcome;
  const both = { trust: issuer.ca + oldIssuer.ca };
  assert.deepEqual(await outcomeWith(both), ['verified', 'abcd']);
  assert.deepEqual(await outcomeWith({ ...both, distrusted: oldIssuer.ca }), ['damaged', 'abcd', 'distrusted']);
  assert.deepEqual(await outcomeWith({}), ['damaged', '|cd', 'unknown-signer']);
  assert.deepEqual(await outcomeWith({ problem: 'no registry' }), ['incomplete', '|cd', 'unknown-signer']);
  assert.deepEqual(await outcomeWith({ ...both, problem: 'no registry' }), ['incomplete', 'abcd']);
  assert.deepEqual(await outcomeWith({ ...both, ...P2_DOWN }, 1), ['incomplete', '|cd', 'missing', 'missing']);
});

test('a recording of an earlier release plays, and is called unsigned', async () => {
  const file = { id: '20260101T000000-0a1b2c3d', partOf: undefined };
  assert.deepEqual((await open([['[0.5,"o","old"]\n[1,"o","torn']], { file })).outcome, ['unsigned', 'old']);
});
