import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runCommand } from '../testing/run.ts';
import { describeRemoval } from './removed.ts';

for (const [line, remedy] of [
  ['agent join --token-file -', /"xylem agent join" was removed; use xylem join$/],
  ['root-proxy join', /use xylem join$/],
  ['registry join', /start it on the shared store$/],
  ['identities unlock user/alice', /xylem users enable/],
  ['ssh-login alice@web.berlin:22', /xylem ssh-config --install$/],
  ['login --access a:1', /use --root/],
  ['login --access=a:1', /use --root/],
  ['login --root a:1', undefined],
  ['root-proxy --id join', undefined],
  ['ssh web.berlin login --access', undefined],
] as const)
  test(`xylem ${line} ${remedy ? 'names its replacement' : 'runs'}`, () => {
    assert.match(describeRemoval(line.split(' ')) ?? '', remedy ?? /^$/);
  });

for (const [line, remedy] of [
  ['identities revoke registry/r2', /remove its access to the store, then run xylem ca rotate/],
  ['users ls --version', /run: xylem --version/],
  ['tokens add --role registry', /a registry needs no token/],
] as const)
  test(`xylem ${line} is refused with the remedy`, async () => {
    const { status, err } = await runCommand(line.split(' '));
    assert.equal(status, 2);
    assert.match(err, remedy);
  });
