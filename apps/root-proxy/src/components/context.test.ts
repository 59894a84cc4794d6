import assert from 'node:assert/strict';
import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { CertificateIssuer, createRootCa, installIdentity } from '@xylem/pki';
import { openOwnAudit, openTelemetry } from './context.ts';

const domain = 'xylem.internal';
const issuer = new CertificateIssuer({ domain, root: await createRootCa(domain) });
const { ca, cert, key } = await issuer.issue({ kind: 'proxy', proxy: 'p1' }, 3_600_000);
const enrol = [{ host: '127.0.0.1', port: 1 }];
const facts = { identity: 'proxy/p1', domain, issuedAtMs: 0, notAfterMs: 1, trustGeneration: 1, enrol };

for (const [name, generation, hasFile, isMarked] of [
  ['has just joined', 1, false, false],
  ['has run without it', 2, false, true],
  ['has run with it', 2, true, false],
] as const)
  test(`the default audit file of a root proxy that ${name} is ${isMarked ? '' : 'not '}marked`, async (t) => {
    using temp = mkdtempDisposableSync(join(tmpdir(), 'xylem-context-'));
    installIdentity(temp.path, { facts: { ...facts, generation }, material: { ca, cert, key: key.reveal() } });
    const file = join(temp.path, 'root-proxy-p1.audit');
    if (hasFile) writeFileSync(file, '');
    const audit = { file, isDefault: true };
    const config = { id: 'p1', audit, identity: { dir: temp.path }, log: { level: 'error' }, telemetry: {} };
    const telemetry = await openTelemetry(config);
    t.after(() => telemetry.shutdown());
    await (await openOwnAudit(config, telemetry, undefined)).close();
    assert.equal(/"log\.dropped".*"details":\{"untilMs"/.test(readFileSync(file, 'utf8')), isMarked);
  });
