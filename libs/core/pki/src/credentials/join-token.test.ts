import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { inspect } from 'node:util';
import {
  formatFullJoinToken,
  parseFullJoinToken,
  joinTokenHash,
  formatJoinToken,
  generateJoinToken,
  parseJoinToken,
  computeRootPin,
} from './join-token.ts';

const PIN = computeRootPin(Buffer.from('a root'));

describe('join token', () => {
  it('round-trips with all its pins', () => {
    const made = generateJoinToken([PIN, computeRootPin(Buffer.from('the next root'))]);
    const read = parseJoinToken(` ${formatJoinToken(made).reveal()}\n`);
    assert.ok(read !== undefined);
    assert.equal(read.secret.reveal(), made.secret.reveal());
    assert.deepEqual(read.pins, made.pins);
    assert.match(made.secret.reveal(), /^[\w-]{43}$/);
  });

  it('is unique and redacted when printed', () => {
    const [one, two] = [generateJoinToken([PIN]), generateJoinToken([PIN])];
    assert.notEqual(one.secret.reveal(), two.secret.reveal());
    assert.ok(!`${inspect(one)}${JSON.stringify(one)}${String(formatJoinToken(one))}`.includes(one.secret.reveal()));
  });

  it('is rejected when a character is missing, added or invalid', () => {
    const text = formatJoinToken(generateJoinToken([PIN])).reveal();
    const broken = [
      '',
      text.slice(1),
      text.slice(0, -1),
      `${text}x`,
      `${text},`,
      text.replace('join', 'login'),
      text.replace(/^(.{12})./, '$1\r'),
      `${text}${`,${PIN}`.repeat(4)}`,
    ];
    for (const each of broken) assert.equal(parseJoinToken(each), undefined, each);
  });

  it('is stored as the hash of its secret only', () => {
    assert.equal(joinTokenHash('abc'), 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad');
  });

  it('needs a pin', () => {
    assert.throws(() => generateJoinToken([]), RangeError);
  });
});

describe('full join token', () => {
  const token = generateJoinToken([PIN]);

  it('round-trips, even after a terminal has wrapped it', () => {
    for (const address of [undefined, { host: 'root.example', port: 7200 }, { host: '2001:db8::5', port: 443 }]) {
      for (const domain of ['xylem.internal', 'other.example']) {
        const text = formatFullJoinToken({ token, role: 'agent', address, domain }).reveal();
        assert.match(text, /^[\w.,:@/-]+$/);
        const read = parseFullJoinToken(`${text.slice(0, 50)}\r\n  ${text.slice(50)}\n`);
        assert.deepEqual([read?.role, read?.address, read?.domain], ['agent', address, domain]);
        assert.equal(read?.token.secret.reveal(), token.secret.reveal());
        assert.equal(parseJoinToken(text)?.secret.reveal(), token.secret.reveal());
      }
    }
  });

  it('is rejected when a component is missing or invalid', () => {
    const text = formatFullJoinToken({ token, role: 'proxy', address: { host: 'a', port: 1 }, domain: 'b' }).reveal();
    for (const each of [
      text.slice(5),
      text.slice(0, 90),
      text.replace('proxy', 'king'),
      text.replace(':1/', ':70000/'),
    ]) {
      assert.equal(parseFullJoinToken(each), undefined, each);
    }
  });
});
