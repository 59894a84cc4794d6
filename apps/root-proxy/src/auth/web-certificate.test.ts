import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createSelfSignedWebCertificate, generatePrivateKey } from '@xylem/pki';
import { WebCertificateSource } from './web-certificate.ts';

const key = generatePrivateKey().reveal();
const issue = (names: string[], nowMs = Date.now()) => createSelfSignedWebCertificate(names, key, nowMs);
const [ui, wiki, address] = await Promise.all([['root.test'], ['wiki.test'], ['192.0.2.1']].map((each) => issue(each)));
const certificates = [
  { names: ['wiki.test'], cert: wiki },
  { names: ['root.test'], cert: ui },
];

function open(more = {}, files?: { cert: string; key: string }, onlyCoveredNames = false): WebCertificateSource {
  const source = new WebCertificateSource({
    files,
    onlyCoveredNames,
    domain: 'xylem.internal',
    onProblem: assert.ifError,
  });
  source.update({ selfSigned: { key, certificates }, browserKeys: { page: 'root.test:7200' }, ...more });
  return source;
}

test("a name gets its own self-signed certificate or the web UI's, and the internal domain gets neither", () => {
  const source = open();
  const main = source.forAddress(true);
  assert.equal(main?.cert, ui);
  // An update without certificates changes nothing.
  source.update({});
  for (const name of ['root.test', 'ROOT.test.', 'alias.test']) assert.equal(source.for(name), main.context, name);
  assert.notEqual(source.for('wiki.test') ?? main.context, main.context);
  for (const name of ['xylem.internal', 'P1.Xylem.Internal']) assert.equal(source.for(name), undefined, name);
  assert.equal(source.forAddress(false), undefined);
  const selfSigned = { key, certificates: [...certificates, { names: ['192.0.2.1'], cert: address }] };
  assert.equal(open({ selfSigned }).forAddress(true)?.cert, address);
});

test("a name under a wildcard app gets the wildcard's self-signed certificate", async () => {
  const names = ['*.preview.test'];
  const source = open({ selfSigned: { key, certificates: [...certificates, { names, cert: await issue(names) }] } });
  assert.notEqual(source.for('pr-1.preview.test'), source.for('root.test'));
  assert.equal(source.for('a.pr-1.preview.test'), source.for('root.test'));
});

test('an ACME certificate is preferred while it is valid, except for names that only a self-signed one covers', async () => {
  const chain = await issue(['root.test', '192.0.2.9']);
  const source = open({ pageCertificate: { chain, key } });
  const acme = source.forAddress(false);
  assert.equal(acme?.cert, chain);
  for (const name of ['root.test', 'alias.test']) assert.equal(source.for(name), acme.context, name);
  assert.notEqual(source.for('wiki.test'), acme.context);
  assert.deepEqual(
    ['wiki.test', 'root.test', 'xylem.internal'].map((name) => source.isSelfSigned(name)),
    [true, false, false],
  );
  const expired = open({ pageCertificate: { chain: await issue(['root.test'], Date.UTC(2020)), key } });
  assert.equal(expired.forAddress(true)?.cert, ui);
  assert.equal(expired.for('root.test'), expired.forAddress(true).context);
});

test('web.cert is preferred for every name, and for a browser at an IP address that it covers', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-web-certificate-'));
  const files = { cert: join(directory, 'cert'), key: join(directory, 'key') };
  writeFileSync(files.cert, address);
  writeFileSync(files.key, key, { mode: 0o600 });
  const source = open({ pageCertificate: { chain: await issue(['192.0.2.9']), key } }, files);
  t.after(() => {
    source.close();
    rmSync(directory, { recursive: true });
  });
  assert.equal(source.forAddress(true)?.cert, address);
  assert.equal(source.for('wiki.test'), source.forAddress(true).context);
  assert.equal(source.forAddress(false), undefined);
});

test('with web.onlyCoveredNames, each name gets a valid certificate that covers it, and web.cert comes first', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-web-certificate-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const files = { cert: join(directory, 'cert'), key: join(directory, 'key') };
  writeFileSync(files.key, key, { mode: 0o600 });
  const pageCertificate = { chain: await issue(['root.test', 'both.apps.test']), key };
  const names = ['new.apps.test', 'BOTH.apps.test.', 'root.test', 'wiki.test', 'unknown.test'];
  for (const [issuedAtMs, expected] of [
    [Date.now(), ['supplied', 'supplied', 'acme', 'self-signed', 'supplied']],
    [Date.UTC(2020), ['supplied', 'acme', 'acme', 'self-signed', 'supplied']],
  ] as const) {
    writeFileSync(files.cert, await issue(['*.apps.test'], issuedAtMs));
    const source = open({ pageCertificate }, files, true);
    source.close();
    const describe = (name: string): string =>
      source.isSelfSigned(name) ? 'self-signed' : source.for(name) === source.for('a.apps.test') ? 'supplied' : 'acme';
    assert.deepEqual(names.map(describe), expected);
    assert.deepEqual(source.describeFiles()?.coveredNames, ['*.apps.test']);
    assert.equal(source.for('xylem.internal'), undefined);
  }
});
