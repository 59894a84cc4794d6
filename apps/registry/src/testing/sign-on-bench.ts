/** A registry with a real OpenID provider, and the calls that a root proxy makes for the provider's users. */
import { createHash, generateKeyPairSync, randomBytes, randomUUID, sign } from 'node:crypto';
import type { TestContext } from 'node:test';
import { SIGN_ON_FINISH_PATH, SIGN_ON_START_PATH } from '@xylem/api';
import { GrpcChannel } from '@xylem/grpc';
import { createCsr, generatePrivateKey, memoryTlsSource, sshString, userKey } from '@xylem/pki';
import { LocalOidcProvider, simulateBrowserLogin } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { AdminService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import { oidcKeys } from '../config/oidc-settings.ts';
import { DOMAIN } from './enrolment.ts';
import { readAllRecords } from './records.ts';
import { changeRecords, openUserBench } from './user-bench.ts';
import { embedded } from './world.ts';

const REDIRECT = 'http://127.0.0.1:40000/callback';
const HOST = 'root.example';

/** A user's name is their account at the provider, unless `claims.preferred_username` says otherwise. */
export async function openSignOnBench(t: TestContext, groups: readonly string[] = []) {
  const claims: Record<string, unknown> = {};
  const provider = await LocalOidcProvider.start(groups, { claims });
  t.after(() => provider.close());
  const names = { userClaim: 'preferred_username', groupsClaim: 'groups', scopes: ['profile', 'groups'] };
  const store = await embedded(t);
  const oidc = oidcKeys.parse({ issuer: provider.issuer, clientId: 'xylem', ...names });
  const bench = await openUserBench(t, store, { oidc, root: HOST });
  const issued = await bench.registry.authority.keyring.issuer.issue({ kind: 'proxy', proxy: 'p1' }, 3_600_000);
  const tls = memoryTlsSource({ ...issued, key: issued.key.reveal() });
  const proxy = new GrpcChannel({ address: `127.0.0.1:${bench.registry.port}`, tls, serverName: `registry.${DOMAIN}` });
  t.after(() => proxy.close());
  return {
    ...bench,
    store,
    provider,
    claims,
    proxy,
    /** @param edit Changes the parameters of the provider's URL, as the person at the browser can. */
    async signOn(account: string, edit?: (parameters: URLSearchParams) => void) {
      const key = generatePrivateKey();
      const login = {
        request: createCsr(key).request,
        salt: randomBytes(32).toString('base64url'),
        redirect: REDIRECT,
      };
      const url = new URL((await bench.send(SIGN_ON_START_PATH, { ...login, state: randomUUID() })).url);
      edit?.(url.searchParams);
      const { code, iss } = Object.fromEntries(
        new URL(await simulateBrowserLogin(url.href, account, REDIRECT)).searchParams,
      );
      return { ...(await bench.send(SIGN_ON_FINISH_PATH, { ...login, response: { code, iss } })), key };
    },
    async replacePolicy(yaml: string) {
      const { version } = await bench.call(AdminService.getPolicy, { version: 0n });
      return bench.call(AdminService.setPolicy, { yaml, expectedVersion: version, checkOnly: false });
    },
    check: (user: string, node: string) =>
      bench.call(AdminService.checkPolicy, { user, leaf: 'berlin', node, port: 22, groups: [] }),
    /** Overwrites fields of a stored user and of their last sign-on. */
    async editUser(name: string, fields: object, signOn: object = {}): Promise<void> {
      const stored = JSON.parse((await readAllRecords(store)).get(userKey(name)) ?? '');
      const external = stored.external && { ...stored.external, ...signOn };
      await changeRecords(store, { [userKey(name)]: { ...stored, ...fields, external } });
    },
    createSshKey() {
      const { publicKey, privateKey } = generateKeyPairSync('ed25519');
      const raw = publicKey.export({ type: 'spki', format: 'der' }).subarray(-32);
      const key = Buffer.concat([sshString('ssh-ed25519'), sshString(raw)]);
      const proof = { key, signed: key, signature: sign(null, key, privateKey), address: '127.0.0.1' };
      return {
        line: `ssh-ed25519 ${key.toString('base64')}`,
        logIn: () => proxy.unary(RegistryService.logInBySsh, proof, WAIT_MS),
      };
    },
  };
}

/** Returns a passkey as it is stored, and the answer of its authenticator to a challenge. */
export function createPasskey(user: string) {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const { x = '', y = '' } = publicKey.export({ format: 'jwk' });
  const point = [Buffer.from('215820', 'hex'), Buffer.from(x, 'base64url'), Buffer.from('225820', 'hex')];
  const cose = Buffer.concat([Buffer.from('a5010203262001', 'hex'), ...point, Buffer.from(y, 'base64url')]);
  const id = randomBytes(8).toString('base64url');
  const hash = (data: string | Buffer): Buffer => createHash('sha256').update(data).digest();
  return {
    record: { id, publicKey: cose.toString('base64'), counter: 0, name: 'phone', addedAtMs: 0 },
    answer(challenge: string) {
      const client = Buffer.from(JSON.stringify({ type: 'webauthn.get', challenge, origin: `https://${HOST}` }));
      const authenticator = Buffer.concat([hash(HOST), Buffer.from('0500000000', 'hex')]);
      const response = {
        clientDataJSON: client.toString('base64url'),
        authenticatorData: authenticator.toString('base64url'),
        signature: sign('sha256', Buffer.concat([authenticator, hash(client)]), privateKey).toString('base64url'),
        userHandle: Buffer.from(user).toString('base64url'),
      };
      return { id, rawId: id, type: 'public-key' as const, clientExtensionResults: {}, response };
    },
  };
}
