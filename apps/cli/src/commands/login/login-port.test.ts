import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chooseLoginAddress } from './login-port.ts';

const CASES = [
  { text: 'a.test', known: [], open: ['a.test:443'], chosen: 'a.test:443' },
  { text: 'a.test', known: [], open: ['a.test:443', 'a.test:7200'], chosen: 'a.test:7200' },
  { text: 'a.test', known: [], open: [], chosen: 'a.test:7200' },
  { text: 'a.test:7200', known: [], open: ['a.test:443'], chosen: 'a.test:7200' },
  { text: 'a.test', known: ['a.test:7200'], open: ['a.test:443'], chosen: 'a.test:7200' },
  { text: 'a.test', known: ['a.test:443'], open: [], chosen: 'a.test:443' },
];

test('a login uses port 443 only if no port was given and 7200 is neither known nor open', async () => {
  for (const each of CASES) {
    const answers = (address: string) => Promise.resolve(each.open.some((open) => open === address));
    assert.equal(await chooseLoginAddress(each.text, each.known, answers), each.chosen, JSON.stringify(each));
  }
});
