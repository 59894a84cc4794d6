import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DatabaseError } from '../types.ts';
import { Capability, encodeLogin, parseGreeting, parseLogin } from './handshake.ts';
import { Observer } from './observer.ts';
import { Command, MAX_PAYLOAD_BYTES, encodePacket, parseError } from './packets.ts';
import { PLAIN_SESSION } from './server-connection.ts';
import { MemoryLog } from './testing/memory-log.ts';

type Random = (below: number) => number;
type Part = number | string | Buffer;
/** What the client sends, and the server's response. */
type Turn = readonly [Buffer, Buffer];

const bytes = (...parts: Part[]): Buffer =>
  Buffer.concat(parts.map((part) => (typeof part === 'number' ? Buffer.of(part) : Buffer.from(part))));
const packets = (first: number, ...payloads: Buffer[]): Buffer =>
  Buffer.concat(payloads.map((payload, index) => encodePacket(first + index, payload)));
const command = (...parts: Part[]): Buffer => encodePacket(0, bytes(...parts));
const ok = (rows: number, status = 0): Buffer => bytes(0, rows, 0, status, 0, 0, 0);
const COLUMN = bytes(3, 'def');
const GREETING = bytes(
  10,
  '11.4.2-MariaDB\0',
  7,
  0,
  0,
  0,
  '12345678\0',
  Buffer.from('feff2d0200ffff15000000000000ffffffff', 'hex'),
  '123456789012\0mysql_native_password\0',
);

function seeded(seed: number): Random {
  let state = Math.imul(seed, 0x9e_37_79_b1);
  return (below) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

function mutate(original: Buffer, random: Random): Buffer {
  const copy = Buffer.from(original);
  copy[random(copy.length)] = [0, 1, 3, 0xfb, 0xfe, 0xff][random(10)] ?? random(256);
  return random(5) === 0 ? copy.subarray(0, random(copy.length)) : copy;
}

function observe(capabilities = 0, chunkSize: () => number = () => 65_536) {
  const log = new MemoryLog();
  const [toServer, toClient]: [Buffer[], Buffer[]] = [[], []];
  const observer = new Observer(
    { statements: log, allowsDatabase: (name) => name === 'shop' },
    { capabilities, mariadbCapabilities: 0, isMariadb: (capabilities & Capability.queryAttributes) === 0 },
    {
      toServer: (piece) => toServer.push(piece),
      toClient: (piece) => toClient.push(piece),
      perform: () => assert.fail(),
    },
  );
  /** The client sends everything without waiting for a response. */
  const play = (turns: readonly Turn[]): void => {
    let input: Buffer = Buffer.concat(turns.map(([sent]) => sent));
    for (const [, response] of turns) {
      while (input.length > 0 && observer.acceptsInput)
        input = input.subarray(observer.fromClient(input.subarray(0, chunkSize())));
      for (let at = 0; at < response.length;) observer.fromServer(response.subarray(at, (at += chunkSize())));
    }
  };
  return { log, observer, toServer, toClient, play };
}

/** Returns the turns of a random statement, and what must be recorded of it. */
function generate(random: Random, capabilities: number): { turns: Turn[]; entry: object } {
  const hasAttributes = (capabilities & Capability.queryAttributes) !== 0;
  const hasEof = (capabilities & Capability.deprecateEof) === 0;
  const end = (status: number): Buffer => (hasEof ? bytes(0xfe, 0, 0, status, 0) : bytes(0xfe, 0, 0, status, 0, 0, 0));
  const definitions = hasEof ? [COLUMN, end(0)] : [COLUMN];
  const [text, rows] = [`select 'é${random(1e6)}'`, random(6)];
  const values = Array.from({ length: rows }, () => bytes(random(2) === 0 ? 0 : 0xfb));
  const query = command(Command.query, hasAttributes ? bytes(1, 1, 0, 1, 254, 0, 1, 'k', 1, 'v') : '', text);
  const entry = { text, ...(hasAttributes && { parameters: ['k=v'] }), outcome: 'done', rows };
  switch (random(4)) {
    case 0:
      return { turns: [[query, packets(1, bytes(1), ...definitions, ...values, end(8), ok(0))]], entry };
    case 1: {
      const response = packets(1, bytes(0xff, 0xff, 0xff, 1, 1), bytes(0xff, 0xff, 0xff, '#45000no'));
      const error = { code: '65535', message: 'no' };
      return { turns: [[query, response]], entry: { ...entry, outcome: 'failed', rows: undefined, error } };
    }
    case 2: {
      const file = packets(2, bytes(Command.changeUser, 'data'), bytes());
      return {
        turns: [
          [query, packets(1, bytes(0xfb, 'file'))],
          [file, packets(4, ok(rows))],
        ],
        entry,
      };
    }
    default: {
      const id = bytes(random(256), 0, 0, 0);
      const bindings = hasAttributes ? bytes(1, 0, 1, 1, 0, 0) : bytes(0, 1, 1, 0);
      const turns: Turn[] = [
        [command(Command.prepare, text), packets(1, bytes(0, id, 1, 0, 1, 0), ...definitions, ...definitions)],
        [command(Command.execute, id, 1, 1, 0, 0, 0, bindings, 0xfe), packets(1, bytes(1), COLUMN, end(0x40))],
        [command(Command.fetch, id, 9, 0, 0, 0), packets(1, ...values, end(0x80))],
      ];
      return { turns, entry: { ...entry, parameters: ['-2'] } };
    }
  }
}

function generateSession(seed: number) {
  const random = seeded(seed);
  const capabilities = random(2) * Capability.deprecateEof + random(2) * Capability.queryAttributes;
  const statements = Array.from({ length: 5 }, () => generate(random, capabilities));
  const turns = statements.flatMap((each) => each.turns);
  return {
    random,
    turns,
    expected: statements.map(({ entry }) => entry),
    ...observe(capabilities, () => 1 + random(40)),
  };
}

function allowRefusal(seed: number, work: () => unknown): void {
  try {
    work();
  } catch (error) {
    assert.ok(error instanceof DatabaseError, `seed ${seed}: ${String(error)}`);
  }
}

test('forwards random sessions unchanged and records them, however they are split', () => {
  for (let seed = 1; seed <= 300; seed++) {
    const { turns, expected, play, log, toServer, toClient } = generateSession(seed);
    play(turns);
    assert.deepEqual(log.entries, expected, `seed ${seed}`);
    assert.deepEqual(Buffer.concat(toServer), Buffer.concat(turns.map(([sent]) => sent)));
    assert.deepEqual(Buffer.concat(toClient), Buffer.concat(turns.map(([, response]) => response)));
  }
});

test('A213: corrupted MySQL packets never get a statement to the server unrecorded', () => {
  let checked = 0;
  for (let seed = 1; seed <= 1_500; seed++) {
    const { random, turns, play, log, toServer } = generateSession(seed);
    const corrupt = (part: Buffer): Buffer => (random(8) === 0 ? mutate(part, random) : part);
    allowRefusal(seed, () => play(turns.map(([sent, response]) => [corrupt(sent), corrupt(response)])));
    let rest: Buffer = Buffer.concat(toServer);
    const entries = [...log.entries];
    while (rest.length >= 4 && rest.length >= 4 + rest.readUIntLE(0, 3)) {
      const packet = rest.subarray(0, 4 + rest.readUIntLE(0, 3));
      rest = rest.subarray(packet.length);
      if (packet[3] !== 0 || (packet[4] !== Command.query && packet[4] !== Command.execute)) continue;
      const index = entries.findIndex(({ text }) => packet[4] === Command.execute || packet.toString().endsWith(text));
      assert.notEqual(index, -1, `seed ${seed}`);
      entries.splice(0, index + 1);
      checked++;
    }
  }
  assert.ok(checked > 1_500);
});

test('A214: a MySQL session cannot change its user, replicate, or execute a statement that was not observed', () => {
  for (const [code, message] of [
    [Command.changeUser, /cannot change its user/],
    [0x12, /replication is not available/],
    [0x1e, /replication is not available/],
    [0xfe, /command 254 is not available/],
    [Command.execute, /does not exist/],
    [Command.initDb, /does not grant .* "root"/],
  ] as const) {
    const { play, toServer, toClient } = observe();
    play([[bytes(command(code, 'root'), command(Command.ping)), bytes()]]);
    assert.deepEqual(toServer, [command(Command.ping)]);
    assert.match(parseError(Buffer.concat(toClient).subarray(4)).message, message);
  }
});

test('A215: a MySQL client cannot hide statements by compression or in query attributes', () => {
  const greeting = parseGreeting(GREETING);
  const everything = { ...PLAIN_SESSION, mariadbCapabilities: 255, user: 'alice', plugin: '', authResponse: bytes() };
  assert.throws(
    () => parseLogin(encodeLogin({ ...everything, capabilities: -2 }, true), greeting),
    /compression is not available/,
  );
  const refused = Capability.compress | Capability.zstd | Capability.optionalMetadata;
  const login = encodeLogin({ ...everything, capabilities: -2 & ~refused }, true);
  for (const { capabilities, mariadbCapabilities } of [
    parseGreeting(greeting.forClient),
    parseLogin(login, greeting),
  ]) {
    assert.equal(capabilities & (Capability.compress | Capability.tls | (1 << 26)), 0);
    assert.equal(mariadbCapabilities, 0b1_1101);
  }
  for (const type of [6, 9, 13]) {
    const { observer, toServer } = observe(Capability.queryAttributes);
    const query = command(Command.query, 1, 1, 0, 1, type, 0, 0, 9, 'select 1;');
    assert.throws(() => observer.fromClient(query), new RegExp(`unsupported type ${type}`));
    assert.deepEqual(toServer, []);
  }
});

test('parses or refuses corrupted greetings and logins', () => {
  const options = { ...PLAIN_SESSION, database: 'shop', attributes: bytes(4, 1, 'k', 1, 'v') };
  const login = encodeLogin({ ...options, user: 'alice', plugin: 'p', authResponse: bytes('authResponse') }, false);
  for (let seed = 1; seed <= 1_000; seed++) {
    allowRefusal(seed, () => parseGreeting(mutate(GREETING, seeded(seed))));
    allowRefusal(seed, () => encodeLogin(parseLogin(mutate(login, seeded(seed)), parseGreeting(GREETING)), true));
  }
});

test('follows a query and a row that fill a packet exactly', () => {
  const { play, log } = observe(Capability.deprecateEof);
  const query = packets(0, Buffer.alloc(MAX_PAYLOAD_BYTES, Command.query), bytes());
  const row = Buffer.alloc(MAX_PAYLOAD_BYTES, 0xfe);
  play([[query, packets(2, bytes(1), COLUMN, row, bytes(), bytes(0xfe, 0, 0, 0, 0, 0, 0))]]);
  assert.deepEqual(
    log.entries.map(({ text, rows }) => [text.length, rows]),
    [[MAX_PAYLOAD_BYTES - 1, 1]],
  );
});

test('stops a command that exceeds 1 GiB', () => {
  const { observer } = observe();
  const packet = encodePacket(0, Buffer.alloc(MAX_PAYLOAD_BYTES, Command.ping));
  assert.throws(() => {
    for (packet[3] = 0; packet[3] <= 64; packet[3]++)
      for (let at = 0; at < packet.length;) at += observer.fromClient(packet.subarray(at));
  }, /larger than 1 GiB/);
});

test('A213: a packet of an uploaded file never reaches the server if it could be read as a statement', () => {
  const upload = (last: Buffer): Turn[] => [
    [command(Command.query, 'LOAD XML LOCAL'), packets(1, bytes(0xfb, 'file'))],
    [bytes(packets(2, ...Array.from({ length: 254 }, () => bytes(' '))), command(last)), bytes()],
  ];
  const [hostile, text] = [observe(), observe()];
  assert.throws(() => hostile.play(upload(bytes(Command.query, 'DROP TABLE t'))), /could be read as a command/);
  assert.equal(Buffer.concat(hostile.toServer).includes('DROP'), false);
  text.play(upload(bytes('\nlast row')));
  assert.equal(Buffer.concat(text.toServer).includes('last row'), true);
});

test('the ID -1 reaches no earlier statement after a refused prepare', () => {
  const { play, toServer, toClient } = observe();
  const prepare = command(Command.prepare, 'DO 1');
  for (let id = 1; id <= 16_384; id++) play([[prepare, packets(1, bytes(0, id & 255, id >> 8, Buffer.alloc(6)))]]);
  toServer.length = 0;
  const uses = [Command.sendLongData, Command.closeStatement, Command.execute].map((code) =>
    command(code, Buffer.alloc(4, 255), 0, 0),
  );
  play([[bytes(prepare, ...uses), bytes()]]);
  assert.deepEqual(toServer, []);
  assert.deepEqual(
    toClient.slice(16_384).map((packet) => parseError(packet.subarray(4)).code),
    [1045, 1243],
  );
});

test('closes a session whose server will take the end of a file for a command', () => {
  const upload = (responseSequence: number): Turn[] => [
    [command(Command.query, 'LOAD XML LOCAL'), packets(1, bytes(0xfb, 'file'))],
    [packets(2, ...Array.from({ length: 254 }, () => bytes(' ')), bytes()), packets(responseSequence, ok(0))],
  ];
  observe().play(upload(1));
  assert.throws(() => observe().play(upload(0)), /stopped reading the file/);
});
