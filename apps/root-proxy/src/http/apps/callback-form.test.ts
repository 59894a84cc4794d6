import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createCallbackForm } from './callback-form.ts';

test("the form has the fragment's fields as text, and goes only to a web address", () => {
  assert.equal(
    createCallbackForm('https://a.example/cb?x=1#state=%22%3Cb%26').html,
    '<form method="post" action="https://a.example/cb?x=1"><input type="hidden" name="state" value="&#34;&#60;b&#38;"></form>',
  );
  for (const location of ['app.immich:///cb#code=x', '/cb'])
    assert.throws(() => createCallbackForm(location), { status: 400 }, location);
});
