import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readConfig } from '../config.ts';

const COMMON = 'id: p1\nregistries: ["r1:7100"]\npeer: { advertise: "p1:7201" }\nidentity: { dir: p1 }\n';

function load(file: string, env: Record<string, string> = {}) {
  return readConfig({ argv: ['--config', 'p1.yaml'], env, readFile: () => `${COMMON}${file}` });
}

/** Returns the addresses of the public, access and HTTP CONNECT (`frontDoor`) listeners. */
function listeners(...input: Parameters<typeof load>): readonly (string | undefined)[] {
  const outcome = load(...input);
  assert.ok(outcome.kind === 'loaded', outcome.kind === 'loaded' ? '' : outcome.text);
  const { listen, access, frontDoor } = outcome.config;
  return [listen, access?.listen, frontDoor?.listen];
}

test('a 0.1 configuration keeps its default ports', () => {
  const defaults = ['[::]:7200', '0.0.0.0:7202', '127.0.0.1:7280'];
  assert.deepEqual(listeners('tunnel: { advertise: "p1:7200" }'), defaults);
  assert.deepEqual(listeners('', { XYLEM_TUNNEL_ADVERTISE: 'p1:7200' }), defaults);
});

test('a 0.1 configuration keeps its explicit ports', () => {
  const file = 'tunnel: { listen: "10.0.0.1:443" }\nfrontDoor: { listen: "0.0.0.0:3128", anonymous: never }';
  assert.deepEqual(listeners(file), ['10.0.0.1:443', '0.0.0.0:7202', '0.0.0.0:3128']);
});

test('a current configuration opens only the listeners that it specifies', () => {
  assert.deepEqual(listeners(''), ['[::]:7200', undefined, undefined]);
  assert.deepEqual(listeners('access: { listen: "0.0.0.0:7202" }'), ['[::]:7200', '0.0.0.0:7202', undefined]);
});

test('a configuration that allows anonymous dials is rejected with upgrade instructions', () => {
  for (const value of ['loopback', 'always']) {
    const outcome = load(`frontDoor: { anonymous: ${value} }`);
    assert.ok(outcome.kind === 'invalid');
    assert.match(outcome.text, /frontDoor\.anonymous .*removed for security.*xylem users add/);
  }
});
