/** Runs a registry with the Helm chart's memory on a generated deployment. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { memoryTlsSource, readIdentityDirectory } from '@xylem/pki';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { fillEmbeddedStore } from '@xylem/testkit/sized-deployment';
import type { StoredRecord } from '@xylem/testkit/sized-deployment';
import { AdminService } from '@xylem/wire/admin';
import { MAX_MESSAGE_BYTES } from '../../config/request-sizes.ts';
import { decodeUser } from '../../store/records/user-record.ts';
import { resolveUserState, userStateKey } from '../../store/records/user-state-record.ts';
import { DOMAIN } from '../enrolment.ts';
import { startCappedRegistry } from './capped-registry.ts';
import type { CappedRegistry } from './capped-registry.ts';

export async function startSizedRegistry(
  t: TestContext,
  yaml: string,
  records: readonly StoredRecord[],
): Promise<{ readonly registry: CappedRegistry; readonly admin: GrpcChannel }> {
  const connect = ({ port, dataDir }: CappedRegistry): GrpcChannel => {
    const tls = memoryTlsSource(readIdentityDirectory(join(dataDir, 'admin')).material);
    const target = { address: `127.0.0.1:${port}`, serverName: `registry.${DOMAIN}` };
    const channel = new GrpcChannel({ ...target, tls, maxMessageBytes: 2 * MAX_MESSAGE_BYTES });
    t.after(() => channel.close());
    return channel;
  };
  const first = await startCappedRegistry(t);
  const request = { yaml, expectedVersion: 0n, checkOnly: false };
  assert.deepEqual((await connect(first).unary(AdminService.setPolicy, request, WAIT_MS)).problems, []);
  await first.stop();
  // The registry would otherwise spend its first seconds on storing the users' IDs.
  const states = records.flatMap(([, value]): StoredRecord[] => {
    const user = decodeUser(JSON.stringify(value));
    const state = resolveUserState({ user, state: undefined, revocation: undefined }, 0);
    return state === undefined ? [] : [[userStateKey(state.name), state]];
  });
  await fillEmbeddedStore(first.dataDir, [...records, ...states]);
  const registry = await startCappedRegistry(t, first.dataDir);
  return { registry, admin: connect(registry) };
}
