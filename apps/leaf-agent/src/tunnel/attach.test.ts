import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GrpcServer, handleStream } from '@xylem/grpc';
import { CertificateIssuer, createRootCa, memoryTlsSource } from '@xylem/pki';
import type { Identity, TlsSource } from '@xylem/pki';
import { TunnelService, tunnel } from '@xylem/wire';
import { DOMAIN } from '../testing/root.ts';
import { attach } from './attach.ts';

for (const [name, leaf, retryAfterMs] of [
  ['reports a rejected certificate so that the agent renews it immediately', 'berlin', 0],
  ['delays the next attempt of a share whose certificate is rejected', `xylem-share-${'1'.repeat(32)}`, 1_000],
] as const)
  test(name, async (t) => {
    const authority = new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
    const tlsOf = async (identity: Identity): Promise<TlsSource> => {
      const { ca, cert, key } = await authority.issue(identity, 60_000);
      return memoryTlsSource({ ca, cert, key: key.reveal() });
    };
    const server = new GrpcServer({
      tls: await tlsOf({ kind: 'proxy', proxy: 'p1' }),
      services: [handleStream(TunnelService.attach, () => assert.fail('it was served'))],
      admit: () => ({ detail: 'registry/r2 was revoked' }),
      onError: () => undefined,
    });
    t.after(() => server.close(0));
    let denied = 0;
    const result = await attach({
      root: `127.0.0.1:${await server.listen('127.0.0.1:0')}`,
      proxy: undefined,
      domain: DOMAIN,
      tls: await tlsOf({ kind: 'agent', leaf, agent: 'a1' }),
      hello: tunnel.AgentHello.create({ leaf, agent: 'a1' }),
      refusal: () => undefined,
      denied: () => void (denied += 1),
      timeoutMs: 5_000,
      signal: new AbortController().signal,
    });
    assert.partialDeepStrictEqual(result, { detail: 'registry/r2 was revoked', retryAfterMs });
    assert.equal(denied, 1);
  });
