import type { TestContext } from 'node:test';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { RecordStore } from '@xylem/store';
import { createCsr, generatePrivateKey, userKey } from '@xylem/pki';
import { LOGIN_PATH } from '@xylem/api';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminService, admin } from '@xylem/wire/admin';
import type { RegistrySettings } from '../config.ts';
import { openRegistryStore } from '../store/registry-store.ts';
import { adminChannel } from './enrolment.ts';
import { RegistryWire } from './permissions/wire.ts';
import { post, sendRaw } from './raw-enrolment.ts';
import { createTempDir, startRegistryWithCa } from './world.ts';

export const PASSWORD = 'correct horse';

/** Starts a registry and returns the calls of its administrator and of its users. */
export async function openUserBench(t: TestContext, store: RecordStore, settings: Partial<RegistrySettings> = {}) {
  const dataDir = await createTempDir(t);
  const overrides = { passwordCost: { N: 1_024, r: 8, p: 1 } };
  const registry = await startRegistryWithCa(t, 'r1', store, { dataDir, ...settings }, overrides);
  const channel = adminChannel(t, registry, dataDir);
  const call = <Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs = WAIT_MS,
  ): Promise<Response> => channel.unary(method, request, deadlineMs);
  const send = async (path: string, body: object) => {
    const response = await sendRaw(registry, post(path, JSON.stringify(body)));
    return { status: response.status, ...JSON.parse(response.body) };
  };
  /** Sends a request for a certificate with a new key, and returns the answer with that key. */
  const enrol = async (path: string, body: object) => {
    const key = generatePrivateKey();
    return { ...(await send(path, { ...body, request: createCsr(key).request })), key };
  };
  return {
    registry,
    call,
    send,
    enrol,
    /** Calls a method with the certificate of a login. Fields that are left out are empty. */
    callAs<Request, Response>(
      { trust: ca, certificate: cert, key }: Awaited<ReturnType<typeof enrol>>,
      method: MethodDefinition<Request, Response>,
      fields: Partial<Request> = {},
    ): Promise<Response> {
      const own = new RegistryWire(t, registry).channel({ ca, cert, key: key.reveal() }, 'relayed');
      return own.unary(method, { ...method.requestDeserialize(Buffer.alloc(0)), ...fields }, WAIT_MS);
    },
    logIn: (user: string) => enrol(LOGIN_PATH, { user, password: PASSWORD }),
    putUser: (name: string, changes: Partial<admin.PutUserRequest> = { password: PASSWORD }) =>
      call(AdminService.putUser, admin.PutUserRequest.fromPartial({ name, replace: true, ...changes })),
    setPolicy: (yaml: string) => call(AdminService.setPolicy, { yaml, expectedVersion: 0n, checkOnly: false }),
    findUser: async (name: string) =>
      (await call(AdminService.listUsers, { name, pageSize: 0, pageToken: '' })).users[0],
  };
}

/** Changes records behind the registries' backs, as an older registry does. An undefined value deletes the record. */
export async function changeRecords(
  store: RecordStore,
  changes: Readonly<Record<string, object | undefined>>,
): Promise<void> {
  const records = openRegistryStore(store, () => undefined);
  const steps = Object.entries(changes).map(([key, value]) =>
    value === undefined
      ? ({ type: 'delete', key } as const)
      : ({ type: 'put', key, value: JSON.stringify(value), lease: 0n } as const),
  );
  await records.commit({ compares: [], steps }).finally(() => records.close());
}

/** Returns a user's stored record with only the fields that the earliest records have. */
export async function readAsOldRegistry(store: RecordStore, user: string): Promise<object> {
  const records = openRegistryStore(store, () => undefined);
  const { record } = await records.read(userKey(user), JSON.parse).finally(() => records.close());
  const { name, groups, password, external, sshKeys, passkeys, published, disabled, changedBy } = record;
  return {
    name,
    groups,
    password,
    external,
    sshKeys,
    passkeys,
    published,
    disabled,
    changedBy,
    changedAtMs: Date.now(),
  };
}
