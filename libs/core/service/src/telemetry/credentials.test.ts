import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { credentialHooks } from './credentials.ts';
import { startTelemetry } from './telemetry.ts';

describe('telemetry of credentials', () => {
  it('logs a refused renewal as an error and exports the certificate expiry', async () => {
    const lines: string[] = [];
    const telemetry = await startTelemetry({
      service: 'test',
      instance: 't1',
      version: '1',
      logLevel: 'info',
      logDestination: { write: (line) => void lines.push(line) },
    });
    const hooks = credentialHooks(telemetry);
    hooks.observe({ notAfterMs: () => Date.now() + 5_000, facts: () => ({ generation: 7 }), isAlarmed: () => true });
    hooks.onEvent({ kind: 'renewed', facts: { identity: 'proxy/p1', generation: 7, notAfterMs: 0 } });
    hooks.onEvent({ kind: 'renewal-refused', detail: 'revoked; join again' });
    const shown = lines.map((line) => JSON.parse(line) as Record<string, unknown>);
    assert.deepEqual(
      shown.map(({ level, event }) => `${String(level)} ${String(event)}`),
      ['info identity.renewed', 'error identity.renewal_refused'],
    );
    assert.equal(shown[0]?.['notAfter'], '1970-01-01T00:00:00.000Z');
    const rendered = telemetry.metrics.render();
    assert.match(rendered, /^xylem_certificate_expiry_seconds [45]/m);
    assert.match(rendered, /^xylem_identity_alarm 1$/m);
    assert.match(rendered, /^xylem_identity_generation 7$/m);
    assert.deepEqual(rendered.match(/^xylem_identity_renewals_total.*/gm), [
      'xylem_identity_renewals_total{result="renewed"} 1',
      'xylem_identity_renewals_total{result="failed"} 0',
      'xylem_identity_renewals_total{result="refused"} 1',
    ]);
    await telemetry.shutdown();
  });
});
