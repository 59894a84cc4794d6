import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { decodeLosslessUtf8 } from '@xylem/base';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { assembleRecording } from './assemble.ts';
import { listRawBytes } from './raw.ts';
import { Recorder, SegmentsRefusedError } from './recorder.ts';
import { isWellFormedSegment, MAX_BATCH_BYTES, SegmentChain } from './segment.ts';
import { StatementWriter } from './statement-writer.ts';
import { formatStatementText, listStatements } from './statements.ts';
import { TextQuery } from './text-query.ts';
import { extractVisibleText } from './visible-text.ts';
import { NO_PARTIAL_LINE } from './visible-lines.ts';

const domain = 'xylem.internal';
const header = {
  id: '20260101T000000-0a1b2c3d',
  user: 'bob',
  login: 'deploy',
  address: 'web.berlin:22',
  startedAtMs: 1,
};
const issuer = new CertificateIssuer({ domain, root: await createRootCa(domain) });
async function agentOf(leaf: string, by = issuer) {
  const { cert, ca, key } = await by.issue({ kind: 'agent', leaf, agent: 'a1' }, 3_600_000);
  return { cert, ca, key: key.reveal() };
}
const berlin = await agentOf('berlin');

function start({ own = berlin, recipients = [], store = () => Promise.resolve(), limits = {} } = {}) {
  const segments: Buffer[] = [];
  const lost: string[] = [];
  const recorder = new Recorder({
    ...{ header, own: () => own, recipients: () => recipients, limits, onLost: (detail) => lost.push(detail) },
    store: async (batch) => {
      await store();
      segments.push(...batch.segments);
    },
  });
  return { recorder, segments, lost };
}

async function record(texts: string[], options = {}) {
  const { recorder, segments } = start(options);
  for (const text of texts) {
    recorder.output(Buffer.from(text));
    await recorder.drained();
  }
  await recorder.end();
  return segments;
}

async function play(parts: (Buffer | string)[][], identities: string[] = []) {
  const files = parts.map((segments) => `{"version":2}\n${segments.join('')}`);
  const whole = await assembleRecording(files, { id: header.id, domain, trust: issuer.ca, identities });
  return { ...whole, output: whole.events.flatMap(([, code, data]) => (code === 'o' ? data : [])).join('') };
}

test('output, commands and paths keep their bytes, and players get valid text', async () => {
  const { recorder, segments } = start();
  const latin1 = (text: string) => Buffer.from(text, 'latin1');
  const command = `rm caf\xe9 'caf\\xe9'\n${'\x01\xff'.repeat(15_000)}`;
  const output = ['caf\xe9 \xe2\x82', '\xac', '\x01\xfe'.repeat(40_000), '\xf0\x9f'];
  recorder.note({ kind: 'command', channel: 1, command: decodeLosslessUtf8(latin1(command)), hasTerminal: true });
  recorder.note({ kind: 'file', operation: 'remove', path: decodeLosslessUtf8(latin1('/\xe9')), outcome: 'done' });
  for (const piece of output) recorder.output(latin1(piece));
  await recorder.end();
  const { events, problems, output: shown } = await play([segments]);
  assert.deepEqual(problems, []);
  const raw = Buffer.concat([...listRawBytes(events)]);
  assert.ok(raw.equals(latin1(`$ ${command}\r\n[remove /\xe9]\r\n${output.join('')}`)));
  assert.ok(events.every(([, , data]) => data.isWellFormed()));
  assert.match(shown, /^\$ rm caf\\xe9 [^]*\[remove \/\\xe9\]\r\ncaf\uFFFD €/);
});

test('overlapping parts from two root proxies play as one recording', async () => {
  const segments = await record(['a', 'b', 'c']);
  const { output, problems, isFinished, header: signed } = await play([segments.slice(1), segments.slice(0, 2)]);
  assert.deepEqual([output, problems, isFinished, signed], ['abc', [], true, header]);
});

test("an agent of another site or deployment cannot sign a node's recording", async () => {
  const other = new CertificateIssuer({ domain, root: await createRootCa(domain) });
  for (const own of [await agentOf('paris'), await agentOf('berlin', other)]) {
    const { output, signedBy } = await play([await record(['a', 'b'], { own })]);
    assert.deepEqual([output, signedBy], ['', undefined]);
  }
});

test('an encrypted recording is verified without a key, and read with any one of its keys', async () => {
  const identities = [await generateIdentity(), await generateIdentity()];
  const segments = await record(['marker'], { recipients: await Promise.all(identities.map(identityToRecipient)) });
  assert.doesNotMatch(segments.join(''), /marker/);
  const locked = await play([segments], [await generateIdentity()]);
  assert.deepEqual([locked.output, locked.problems, locked.encryptedSegments], ['', [], 1]);
  assert.equal((await play([segments], identities.slice(1))).output, 'marker');
});

test('a recording that began encrypted stays so when the recipients are removed', async () => {
  const identity = await generateIdentity();
  let recipients = [await identityToRecipient(identity)];
  const chain = new SegmentChain({ header, own: () => berlin, recipients: () => recipients });
  const first = await chain.append('', 0, false);
  recipients = [];
  const last = await chain.append('[1,"o","marker"]\n', 1, true);
  assert.doesNotMatch(String(last), /marker/);
  assert.equal((await play([[first, last]], [identity])).output, 'marker');
});

test('any output fits in well-formed segments that a message can carry', async () => {
  const text = `${'\u0001'.repeat(200_000)}${'😀'.repeat(50_000)}`;
  const recipients = [await identityToRecipient(await generateIdentity())];
  for (const [sequence, segment] of (await record([text], { recipients })).entries())
    assert.ok(segment.length <= MAX_BATCH_BYTES && isWellFormedSegment(segment, sequence));
  assert.equal((await play([await record([text])])).output, text);
});

test('a command cannot erase itself from the screen', async () => {
  const { recorder, segments } = start();
  recorder.note({ kind: 'command', channel: 1, command: 'rm -r /\r\u001b[2Kls', hasTerminal: false });
  await recorder.end();
  assert.equal((await play([segments])).output, '$ rm -r /\\u{d}\\u{1b}[2Kls\r\n');
});

test('stalled storage pauses the session, then closes it, and still gets what the user saw', async () => {
  let isStalled = false;
  const store = () => (isStalled ? Promise.reject(new Error('no root proxy')) : Promise.resolve());
  const { recorder, segments, lost } = start({ store, limits: { waitingBytes: 100, retryMs: 1, closeMs: 20 } });
  await recorder.drained();
  isStalled = true;
  recorder.output(Buffer.alloc(200, 'x'));
  assert.equal(recorder.needsDrain, true);
  assert.equal((await recorder.drained())?.message, 'no root proxy');
  assert.match(await recorder.failed, /must be recorded.*no root proxy/);
  isStalled = false;
  await Promise.all([recorder.end(), sleep(50)]);
  assert.deepEqual([(await play([segments])).output, lost], ['x'.repeat(200), []]);
});

test('segments that wait for the store are stored together', async (t) => {
  let calls = 0;
  t.mock.method(performance, 'now', () => calls);
  const { recorder, segments } = start({ store: async () => void (calls += 1) });
  await recorder.drained();
  for (const text of ['a', 'b', 'c']) {
    recorder.output(Buffer.from(text));
    void recorder.drained();
  }
  await recorder.end();
  const { output, problems, isFinished } = await play([segments]);
  assert.deepEqual([calls, segments.length, output, problems, isFinished], [2, 5, 'abc', [], true]);
});

test('a refusal fails a new recording at once, and nothing counts as lost', async () => {
  const { recorder, lost } = start({ store: () => Promise.reject(new SegmentsRefusedError('the disk is full')) });
  assert.equal((await recorder.drained())?.message, 'the disk is full');
  await recorder.finished;
  assert.deepEqual(lost, []);
});

function startStatements(options = {}) {
  const started = start(options);
  const writer = new StatementWriter(started.recorder);
  const prepare = (text: string): number => {
    const id = writer.createTextId();
    writer.appendText(id, text, true);
    return id;
  };
  return { ...started, writer, prepare };
}

test('statements keep their outcomes, and a player that knows only output shows their texts', async () => {
  const { recorder, segments, writer, prepare } = startStatements();
  const [select] = ['select\n\t$1', 'never run'].map(prepare);
  const pipeline = ['["1"]', '["x"]', undefined, undefined].map((values) => writer.start(select, values));
  await recorder.drained();
  writer.finish(pipeline[0], 'done', 0, undefined);
  writer.finish(pipeline[1], 'failed', undefined, '22P02: no');
  writer.finish(pipeline[2], 'skipped', undefined, undefined);
  await recorder.end();
  const { events, output } = await play([segments]);
  assert.equal(output, 'select $1\r\nnever run\r\n["1"]\r\n["x"]\r\n22P02: no\r\n');
  assert.deepEqual(
    listStatements(events).map((row) => [row.text, row.outcome, row.parameters, row.rows, row.error].join('|')),
    [
      'never run|prepared|||',
      'select\n\t$1|done|["1"]|0|',
      'select\n\t$1|failed|["x"]||22P02: no',
      'select\n\t$1|skipped|||',
      'select\n\t$1|unknown|||',
    ],
  );
});

test('a statement that is still running is stored without any further event', async () => {
  let stored = Promise.withResolvers<void>();
  const { recorder, segments, writer, prepare } = startStatements({
    limits: { flushMs: 1 },
    store: () => stored.resolve(),
  });
  await recorder.drained();
  stored = Promise.withResolvers();
  writer.start(prepare('vacuum'), undefined);
  await stored.promise;
  await recorder.end();
  assert.match(String(segments[1]), /vacuum/);
});

test('A217: padding and control characters hide no statement from the table or a search', async () => {
  for (const text of [
    `/*${'x'.repeat(16_374)}*/drop table orders`,
    `drop${' \n'.repeat(50_000)}table orders`,
    `/*${'\x01"😀€'.repeat(30_000)}\x1b]*/drop table orders/*\x07${'\b'.repeat(30)}*/`,
  ]) {
    const { recorder, segments, writer, prepare } = startStatements();
    const id = prepare(text);
    for (const parameters of ['[1]', '[2]']) writer.start(id, parameters);
    await recorder.end();
    assert.ok(segments.every((one, index) => one.length < MAX_BATCH_BYTES / 2 && isWellFormedSegment(one, index)));
    const [first, second] = listStatements((await play([segments])).events);
    assert.ok(first.text === text);
    assert.match(formatStatementText(first), /drop (\[100000 blank characters\]\n)?table orders/);
    assert.equal(formatStatementText(second), '(same as statement 1)');
    const visible = await extractVisibleText(Buffer.concat(segments), NO_PARTIAL_LINE, true);
    assert.equal(new TextQuery('drop table orders').find(visible.text, 1).length, 1);
  }
});

test('the table marks a missing segment, and ignores records of a later release', async () => {
  const { recorder, segments, writer, prepare } = startStatements();
  for (const text of ['a', 'b', 'c']) {
    recorder.statements('', '[99,1,5]');
    writer.start(prepare(text), undefined);
    await recorder.drained();
  }
  await recorder.end();
  const { events } = await play([segments.toSpliced(1, 1)]);
  assert.deepEqual(
    listStatements(events).map(({ text }) => text),
    ['a', 'segment 1 is left out', 'c'],
  );
});

test('a session may run only as far ahead as the store takes in a short time', async (t) => {
  let [nowMs, storeMs] = [0, 1];
  t.mock.method(performance, 'now', () => nowMs);
  const { recorder } = start({ store: async () => void (nowMs += storeMs) });
  const measureBacklog = async (): Promise<number> => {
    let kibibytes = 0;
    for (; !recorder.needsDrain; kibibytes += 1) recorder.output(Buffer.alloc(1_010, 'x'));
    await recorder.drained();
    return kibibytes;
  };
  await recorder.drained();
  storeMs = 6_000;
  assert.ok((await measureBacklog()) > 100);
  assert.ok((await measureBacklog()) < 6);
  storeMs = 1;
  await measureBacklog();
  assert.ok((await measureBacklog()) > 1_000);
  await recorder.end();
});

test('the time in which a slow store made progress does not count towards closing the session', async (t) => {
  let [nowMs, calls] = [0, 0];
  t.mock.method(performance, 'now', () => nowMs);
  const store = async (): Promise<void> => {
    if ((calls += 1) !== 2) return;
    nowMs += 3_600_000;
    throw new Error('the connection was lost');
  };
  const { recorder, segments, lost } = start({ store, limits: { retryMs: 1 } });
  await recorder.drained();
  recorder.output(Buffer.from('kept'));
  const alive = setInterval(() => undefined, 1_000);
  assert.equal(await recorder.drained().finally(() => clearInterval(alive)), undefined);
  await recorder.end();
  assert.deepEqual([(await play([segments])).output, lost], ['kept', []]);
});
