import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listRawBytes, StatementWriter } from '@xylem/recordings';
import { listStatements } from '@xylem/recordings/view';
import { parseErrorFields } from '../postgres/messages.ts';
import { ParameterReader } from '../postgres/parameters.ts';
import type { DatabaseProtocol } from '../types.ts';
import { createStatementLog } from './log.ts';

function open(protocol: DatabaseProtocol, wantsParameters = false) {
  const events: [number, string, string][] = [];
  const statements = (output: string, record: string) =>
    events.push([0, 'o', output], [0, 'x-statements', `[${record}]`]);
  const log = createStatementLog(
    {
      writer: new StatementWriter({ statements }),
      recording: { needsDrain: false, committed: () => Promise.resolve() },
    },
    { protocol, wantsParameters },
  );
  const prepare = (sql: string | Buffer) => {
    const [text, bytes] = [log.openText(), Buffer.from(sql)];
    for (let at = 0; at < bytes.length; at += 7) text.write(bytes.subarray(at, at + 7));
    return text.end();
  };
  return { log, prepare, events, rows: () => listStatements(events) };
}

test('records parameters only on request, and masks those that are passwords', () => {
  for (const [protocol, wantsParameters, sql, expected] of [
    ['postgres', false, 'select $1, $2, $3', undefined],
    ['postgres', true, 'select /* password */ $1, $2, $3', '["a","b",null]'],
    ['postgres', true, 'update u set password = $2, x = $3 where n = $1', '["a","***",null]'],
    ['mysql', true, "update u set q = '?', n = ?, password = ?, x = ?", '["a","***",null]'],
  ] as const) {
    const { log, prepare, rows } = open(protocol, wantsParameters);
    log.start(prepare(sql), ['a', 'b', null]);
    assert.equal(rows()[0].parameters, expected);
  }
});

test('masks what an error message quotes of a statement with a password', () => {
  const { log, prepare, rows } = open('mysql');
  for (const [sql, message] of [
    ["create user a b identified by 'top secret'", "syntax error near 'b identified by 'top se' at line 1"],
    ["set password 'top secret'", 'Syntaxfehler bei »top secret«'],
    ['select * from t', "Table 't' doesn't exist"],
  ])
    log.start(prepare(sql)).finish({ outcome: 'failed', error: { code: '1', message } });
  assert.deepEqual(
    rows().map(({ error }) => error),
    ['1: syntax error near ***', '1: Syntaxfehler bei ***', "1: Table 't' doesn't exist"],
  );
});

test('keeps characters that are cut in two, and bytes that are not UTF-8', () => {
  const { prepare, rows } = open('postgres');
  const long = `select '${'é€😀'.repeat(10_000)}'`;
  prepare(long);
  prepare(Buffer.from('drop table café', 'latin1'));
  assert.deepEqual(
    rows().map(({ text }) => text),
    [long, 'drop table caf\\xe9'],
  );
});

test('keeps the bytes of a text, a parameter and an error that are not UTF-8, and still masks a password', () => {
  const { log, prepare, events } = open('postgres', true);
  const latin1 = (text: string) => Buffer.from(text, 'latin1');
  const reader = new ParameterReader(false);
  const bind = Buffer.of(0, 0, 0, 1, 0, 0, 0, 1, 0xe9);
  reader.push(bind, 0, bind.length);
  const fail = (sql: string, message: string) =>
    log
      .start(prepare(latin1(sql)), reader.values)
      .finish({ outcome: 'failed', error: parseErrorFields(latin1(`C1\0M${message}\0`)) });
  fail("select '\xe9',  '\\xe9', $1", 'no \xe9');
  fail("alter role a password 'secret'", 'bei \xbbsecret\xab');
  const lines = Buffer.concat([...listRawBytes(events)])
    .toString('latin1')
    .split('\r\n');
  assert.deepEqual(lines.slice(0, 3), ["select '\xe9',  '\\xe9', $1", '["\\udce9"]', '1: no \xe9']);
  assert.equal(lines.at(-2), '1: bei ***');
});

test('holds the engine back after each text and execution, but not after a result', async () => {
  const { log, prepare } = open('postgres');
  const text = prepare('select 1');
  assert.equal(log.needsDrain, true);
  await log.drained();
  const running = log.start(text);
  assert.equal(log.needsDrain, true);
  await log.drained();
  running.finish({ outcome: 'done' });
  assert.equal(log.needsDrain, false);
});
