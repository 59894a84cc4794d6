import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { joinByToken } from '@xylem/api';
import { parseJoinToken, readIdentityDirectory, memoryTlsSource } from '@xylem/pki';
import type { EnrolmentAddress, JoinToken, StoredIdentity } from '@xylem/pki';
import type { JoinIdentity } from '@xylem/api';
import type { JoinTokenOptions } from '../machines/joining/join-tokens.ts';
import { createTempDir } from './world.ts';
import type { TestRegistry } from './world.ts';

export const DOMAIN = 'xylem.internal';

export async function makeToken(registry: TestRegistry, update: Partial<JoinTokenOptions> = {}): Promise<JoinToken> {
  const all = { role: 'agent', leaf: 'berlin', name: '', ttlSeconds: 0 } as const;
  const made = await registry.services.joinTokens.add({ ...all, ...update }, 'user/admin@r1');
  const token = parseJoinToken(made.text.reveal());
  assert.ok(token !== undefined);
  return token;
}

export function getEnrolmentAddresses(registry: TestRegistry): readonly [EnrolmentAddress] {
  return [{ host: '127.0.0.1', port: registry.enrolPort }];
}

export interface TestEnrolmentResult {
  readonly directory: string;
  readonly stored: StoredIdentity;
}

export async function enrol(
  t: TestContext,
  registry: TestRegistry,
  token: JoinToken,
  as: JoinIdentity = { role: 'agent', name: 'a1' },
): Promise<TestEnrolmentResult> {
  const directory = join(await createTempDir(t), 'identity');
  const stored = await joinByToken({
    directory,
    addresses: getEnrolmentAddresses(registry),
    domain: DOMAIN,
    token,
    as,
  });
  return { directory, stored };
}

/** Opens a channel with the administrator credentials in a registry's data directory. It is closed after the test. */
export function adminChannel(t: TestContext, registry: TestRegistry, dataDir: string): GrpcChannel {
  const { material } = readIdentityDirectory(join(dataDir, 'admin'));
  const channel = new GrpcChannel({
    address: `127.0.0.1:${registry.port}`,
    tls: memoryTlsSource(material),
    serverName: `registry.${DOMAIN}`,
    maxMessageBytes: 16 * 1024 * 1024,
  });
  t.after(() => channel.close());
  return channel;
}
