import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { DatabaseProtocol } from '../types.ts';
import { PasswordMasker } from './masker.ts';

type Cases = Record<DatabaseProtocol, string[]>;

/** What is between ‹ and › must be masked, and nothing else. */
const PASSWORDS: Cases = {
  postgres: [
    "ALTER ROLE bob WITH ENCRYPTED PASSWORD '‹it''s (a); secret›' VALID UNTIL '2030-01-01'",
    "select 1; create user \"a b\" /* ' /* x */ */ password -- '\n E'‹a\\' b\\\\›'; select 2",
    'alter user j\xc3\xbcrgen password $x$‹a $$ b›$x$ login',
    "alter user bob password U&'‹a b›'\n'‹c d›'",
    "create user mapping for bob server s options (user 'bob', \"password\" '‹a b›')",
    "create subscription s connection 'host=h password=‹s3cret!› dbname=d' publication p",
    "select dblink_connect('postgres://bob:‹s3cret›@h/d')",
    "do $$ begin create role a password '‹s3cret›'; execute 'alter role a password ''‹other›'''; end $$",
    "do $$ begin if true then create role a with login password '‹it''s (a); b›'; end if; end $$; select 1",
    "DO LANGUAGE plpgsql $x$ BEGIN EXECUTE 'ALTER USER \"a b\" PASSWORD ''‹c d›'''; END $x$",
    "do 'begin alter role a password ''‹b c›''; end' language plpgsql",
    "do $$ begin create user mapping for a server s options (password '‹b c›'); end $$",
    'create procedure p() as $$ begin alter role a password $p$‹b c›$p$; end $$ language plpgsql;',
    "altr user bob password '‹s3cret›'",
    'alter user bob password ‹s3cret›;',
    'alter user bob password ‹"s3cret"›;',
    "update users set password = '‹s3cret›' where name = 'bob'",
    "select 'c:\\'; alter user bob password '‹s3cret›'",
  ],
  mysql: [
    "CREATE OR REPLACE USER 'a'@'%' IDENTIFIED BY '‹a b›', 'b'@'%' IDENTIFIED BY \"‹c; d›\" PASSWORD EXPIRE",
    "alter user user() identified with caching_sha2_password by '‹a b›' replace '‹c d›'",
    "create user a identified with 'caching_sha2_password' as ‹0x24412430› require ssl",
    "grant all on `d`.* to a identified via ed25519 using password('‹a b›')",
    "set password for 'a'@'%' = _utf8mb4'‹a b›' replace '‹c d›'",
    "change master to master_user='r', # '\n master_password='‹a b›', master_host='h'",
    "alter user a identified by '‹it\\›'‹s›'",
    "/*!50700 create user a identified by '‹s3cret›' */",
  ],
};

const DISGUISES: Cases = {
  postgres: [
    "select 'password '; drop table orders; --'",
    "select 'password ',salary,'' from staff",
    "alter role a -- password '\r; drop table orders; --'",
    "alter role a /* /* */ password ' */; drop table orders; --'",
    "alter role a password '‹x\\›'; drop table orders; --'",
    "select '\\'; alter role a password '; drop table orders; --'",
    "alter role a password E'‹\x95\\›'; drop table orders; --'",
    "select E'\\\\''\\'; alter role a password '; drop table orders; --'",
    "select $a$; alter role a password '$a$; drop table orders; --'",
    "select 1 as \x95\\$a$, '$a$; alter role a password '; drop table orders; --'",
    "do $$ begin execute password 'drop table orders'; end $$",
    "do $$ begin execute password 'drop/**/table/**/orders'; end $$",
    "do $$ declare a int; alter role default password 'drop table orders'; begin execute alter; end $$",
    "do $$ begin alter table begin alter role type text using run(password 'drop table orders'); end $$",
    "do $$ q(; alter role a password '); wipe(); q(') $$ language plperl",
    "do language plperl $$ q(; alter role a password '); wipe(); q(') $$",
    "do $$ begin execute 'select ''' || 'alter role a password ''; drop table orders; --'''; end $$",
    "select E'\x81_'; alter role a password '; drop table orders; --'",
    "select '' \x81\xb0$a$; alter role a password '$a$; drop table orders; --'",
    "select query_to_xml(password 'select wipe()', true, true, '')",
    'alter role password "superuser";',
    'alter role a password null;',
  ],
  mysql: [
    "set password = '‹x\\›'; drop table orders; -- '",
    "set password = '‹x›', @q = 'drop table orders'; execute immediate @q",
    "set @password = 'shutdown'; prepare s from @password",
    "select 1 /*!99999 ; set password = ' */; drop table orders; -- '",
    "select 1 --'\n; set password = '; drop table orders; -- '",
    "select 1 as [; set password = ']; drop table orders; -- '",
    "select 1 as `\x95`; set password = '`; drop table orders; -- '",
    'select "\\"; set password = \'"; drop table orders; -- \'',
  ],
};

function check(cases: Cases): void {
  const padding = `/*${'.'.repeat(16_384)}*/`;
  for (const protocol of ['postgres', 'mysql'] as const)
    for (const marked of cases[protocol]) {
      const [sql, expected] = [marked.replace(/[‹›]/g, ''), marked.replace(/‹.*?›/gs, '***')];
      assert.equal(new PasswordMasker(protocol).write(sql, true), expected);
      // Each position in turn is the end of a piece, of what the lexer reads, and of what it passes on.
      const long = padding + sql + ' '.repeat(2_048);
      for (const lookahead of [0, 1_024, 2_048])
        for (let cut = padding.length + lookahead, left = sql.length; left > 0; cut += 1, left -= 1) {
          const masker = new PasswordMasker(protocol);
          const masked = masker.write(long.slice(0, cut), false) + masker.write(long.slice(cut), true);
          assert.equal(masked.slice(padding.length).trimEnd(), expected);
        }
    }
}

test('masks the passwords of both dialects, wherever the text is cut', () => check(PASSWORDS));

test('A216: a statement that is disguised as a password stays in the recording', () => check(DISGUISES));

test('masks a password that is longer than a piece, or has no closing quote', () => {
  const masker = new PasswordMasker('postgres');
  const pieces = ["alter role a password '", 'x '.repeat(20_000), 'y '.repeat(20_000)];
  const masked = pieces.map((piece, index) => masker.write(piece, index === 2));
  assert.equal(masked.join(''), "alter role a password '***");
});

test('masks a password in a DO block that spans several pieces', () => {
  const masker = new PasswordMasker('postgres');
  const filler = 'null; '.repeat(4_000);
  const pieces = [`do $$ begin alter role a password 'b c'; ${filler}`, filler, 'end $$'];
  const masked = pieces.map((piece, index) => masker.write(piece, index === 2));
  assert.equal(masked.join(''), pieces.join('').replace('b c', '***'));
  assert.deepEqual(masker.secretParameters, []);
});

test('keeps its place in a long list of values', () => {
  const values = `insert into t values ${"(-1.5,NULL,'a, ','it''s',--'\n2),".repeat(1_000)}(0); `;
  for (let cut = 20_000; cut < 20_040; cut += 1) {
    const masker = new PasswordMasker('postgres');
    const start = masker.write(values.slice(0, cut), false);
    const end = masker.write(`${values.slice(cut)}alter role a password 'a b'`, true);
    assert.equal(start + end, `${values}alter role a password '***'`);
  }
});

test('A216: a statement in a local variable named password stays in the recording', () => {
  for (const variable of ['`password`', 'password.f']) {
    const text = `BEGIN NOT ATOMIC DO 1; SET ${variable} = 'DROP TABLE t'; EXECUTE IMMEDIATE ${variable}; END`;
    assert.equal(new PasswordMasker('mysql').write(text, true), text);
  }
});
