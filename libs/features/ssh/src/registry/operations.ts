import type { KeyObject } from 'node:crypto';
import {
  SSH_ACCOUNTS_PATH,
  SSH_LOGINS_PATH,
  SSH_PATH,
  SSH_RECORDED_PATH,
  SSH_SIGN_PATH,
  sshAccountsRequestSchema,
  sshLoginsRequestSchema,
  sshRecordedRequestSchema,
  sshSignRequestSchema,
} from '@xylem/api';
import { isName, isTargetHost, parseTarget } from '@xylem/base';
import type { Delegation, Target } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import type { Call, Operation } from '@xylem/operations/operation';
import {
  authenticateAgent,
  authenticateConnection,
  authenticateSignature,
  requireLogin,
  verifySignature,
} from '@xylem/operations/proofs';
import type { SignedLogin } from '@xylem/operations/proofs';
import { parseBody, parsePublicKey, parseRequestJson, readTarget, signedBody } from '@xylem/operations/request-body';
import { sshGatewayKey, verifyHostKey } from '@xylem/pki';
import { UserService } from '@xylem/wire/admin';
import { RegistryService } from '@xylem/wire/registry';
import type { registry } from '@xylem/wire/registry';
import * as z from 'zod';
import { describeAccounts } from './account-states.ts';
import { SshCertificateIssuer } from './certificates.ts';
import type { SshServices } from './services.ts';

/** Matches the `login@` part of `login@node.leaf:port`. */
const LOGIN_PREFIX = /^(.{1,256})@/;
const sshTargetField = z.string().refine((text) => parseTarget(splitLogin(text).target, 'required').ok);
/** Limits `login` as `LOGIN_PREFIX` does, because a denied login name is written to the audit log. */
const certificateRequest = z.object({ target: z.string(), login: z.string().regex(/^.{0,256}$/) });

/** The permission shared by the SSH methods of UserService and the equivalent routes in the enrolment API. */
const OWN_SSH = { caller: 'user', viaRootProxy: 'never' } as const;
const GET_ACCESS = { route: 'GET /v1/me/ssh-access/{target}', ...OWN_SSH } as const;
const CREATE_CERTIFICATE = { route: 'POST /v1/me/ssh-certificates', ...OWN_SSH } as const;

/** SSH certificates, logins at the gateway, and the state of Unix accounts. */
export const SSH_OPERATIONS: readonly Operation<SshServices>[] = [
  operation(RegistryService.getSshCertificate, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: issueForRootProxy,
  }),
  operation(RegistryService.getSshGateway, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (_request, { sshSecrets, root }) => ({ hostKey: sshGatewayKey(sshSecrets.gateway), root }),
  }),
  operation(RegistryService.logInBySsh, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    needsBuiltInCa: true,
    handle: logInBySsh,
  }),
  operation(UserService.getSshAccess, {
    ...GET_ACCESS,
    needsBuiltInCa: true,
    handle: ({ target }, context) => ({
      logins: [...listLogins(target, context.callerName, context)],
      ...listAuthorities(target, context),
    }),
  }),
  operation(UserService.createSshCertificate, {
    ...CREATE_CERTIFICATE,
    needsBuiltInCa: true,
    creates: true,
    handle: (request, context) => {
      const { target, login } = parseBody(certificateRequest, request);
      const { certificate, logins, notAfterMs, portBound, denial, requestable } = issueForUser(
        { target, login: login === '' ? undefined : login },
        authenticateConnection(context),
        context,
      );
      if (certificate === '') {
        const remedy =
          requestable && `request access under the rule ${requestable.rule}; see xylem access request --help`;
        throw new RegistryRequestError('denied', denial, remedy);
      }
      return {
        certificate,
        logins: [...logins],
        notAfterMs: BigInt(notAfterMs),
        portCertificate: portBound?.certificate,
      };
    },
  }),
  // This adapter also serves delegated logins and agents, which cannot call the methods.
  enrolmentOperation(
    { path: SSH_PATH, body: signedBody(sshTargetField) },
    {
      ...OWN_SSH,
      caller: 'user-or-agent',
      twins: [GET_ACCESS.route, CREATE_CERTIFICATE.route],
      proof: (body, context) => {
        const presented = verifySignature(body, context);
        const { identity } = presented;
        const isOwnSite =
          identity.kind === 'agent' && identity.leaf === readSshTarget(splitLogin(body.request).target).leaf;
        return isOwnSite ? { ...presented, user: undefined } : requireLogin(presented, context);
      },
      handle: ({ request }, context, caller) => {
        const wanted = splitLogin(request);
        if (caller.user !== undefined) return issueForUser(wanted, caller, context);
        // Agents fetch the CA keys to configure the SSH servers in their own leaf cluster.
        const keys = listAuthorities(wanted.target, context);
        return { ...keys, certificate: '', logins: [], notAfterMs: 0, denial: 'only users can log in to SSH servers' };
      },
    },
  ),
  // Tells a client which account it logs in to by default, for an inventory of many nodes.
  enrolmentOperation(
    { path: SSH_LOGINS_PATH, body: signedBody(z.string().max(6_000)) },
    {
      ...OWN_SSH,
      twins: [GET_ACCESS.route],
      proof: authenticateSignature,
      handle: ({ request }, context, { user }) => ({
        logins: parseBody(sshLoginsRequestSchema, parseRequestJson(request)).targets.map(
          (target) => listLogins(target, user, context)[0] ?? '',
        ),
      }),
    },
  ),
  // Signs a login to an account that the user has on only one of a node's SSH servers.
  enrolmentOperation(
    { path: SSH_SIGN_PATH, body: signedBody(z.string().max(6_000)) },
    {
      caller: 'user',
      viaRootProxy: 'never',
      proof: authenticateSignature,
      handle: (body, context, { user }) => {
        const { caService, domain } = context;
        const request = parseBody(sshSignRequestSchema, parseRequestJson(body.request));
        const target = readSshTarget(request.target);
        const dial = { ...target, nonce: Buffer.from(request.nonce, 'base64') };
        const hostKey = verifyHostKey(
          Buffer.from(request.attestation, 'base64'),
          caService.keyring.issuer.ca,
          domain,
          dial,
        );
        const signed =
          typeof hostKey === 'string'
            ? hostKey
            : new SshCertificateIssuer(context).signLogin(
                { ...target, user },
                hostKey,
                Buffer.from(request.data, 'base64'),
              );
        if (typeof signed === 'string') throw new RegistryRequestError('denied', signed);
        return { signature: signed.toString('base64') };
      },
    },
  ),
  // Exchanges a user's recording ticket for the certificate with which an agent logs in.
  enrolmentOperation(
    { path: SSH_RECORDED_PATH, body: signedBody(z.string().max(6_000)) },
    {
      caller: 'agent',
      viaRootProxy: 'never',
      proof: authenticateAgent,
      handle: (body, context, { leaf, agent }) => {
        const ssh = new SshCertificateIssuer(context);
        const { ticket, login, ...request } = parseBody(sshRecordedRequestSchema, parseRequestJson(body.request));
        const target = readSshTarget(request.target);
        const user = target.leaf === leaf ? ssh.verifyTicket(target, ticket) : undefined;
        if (user === undefined)
          throw new RegistryRequestError(
            'denied',
            'the SSH certificate has expired or is for another node',
            'connect again',
          );
        const ended = context.callers.finalRefusal(`user/${user}`, Date.now());
        if (ended !== undefined) throw new RegistryRequestError('denied', ended.detail, ended.remedy);
        const { certificate, notAfterMs, denial } = ssh.answer({
          ...target,
          user,
          login,
          agent,
          delegate: / delegate=([a-z0-9-]+)$/.exec(ticket)?.[1],
          key: readKey(request.key),
        });
        if (certificate === '') throw new RegistryRequestError('denied', denial);
        return { certificate, notAfterMs };
      },
    },
  ),
  // Tells an agent which of the Unix accounts that it created must be locked.
  enrolmentOperation(
    { path: SSH_ACCOUNTS_PATH, body: signedBody(z.string().max(6_000)) },
    {
      caller: 'agent',
      viaRootProxy: 'never',
      proof: authenticateAgent,
      handle: ({ request }, context, { leaf }) =>
        describeAccounts(leaf, parseBody(sshAccountsRequestSchema, parseRequestJson(request)), context),
    },
  ),
];

function listLogins(target: string, user: string, { activePolicy }: SshServices): readonly string[] {
  return activePolicy.decisions.loginsFor({ ...readSshTarget(target), user });
}

function listAuthorities(target: string, services: SshServices) {
  return new SshCertificateIssuer(services).listAuthorities(readSshTarget(target));
}

/** Issues a certificate for the key of the caller's login. */
function issueForUser(
  { target, login }: ReturnType<typeof splitLogin>,
  { user, publicKey: key, delegation, notAfterMs }: SignedLogin & { readonly delegation?: Delegation | undefined },
  services: SshServices,
) {
  const loginEndMs = Math.min(notAfterMs, delegation?.untilMs ?? Infinity);
  return new SshCertificateIssuer(services).answer({
    ...readSshTarget(target),
    user,
    key,
    login,
    delegation,
    loginEndMs,
  });
}

/** Issues the certificate with which a root proxy logs in for the holder of an access token. */
async function issueForRootProxy(
  { accessToken, target, key: der }: registry.GetSshCertificateRequest,
  context: Call & SshServices,
): Promise<registry.GetSshCertificateResponse> {
  const key = parsePublicKey(der);
  if (key === undefined || target === undefined || !isName(target.leaf) || !isTargetHost(target.node))
    throw new RegistryRequestError(
      'invalid',
      'invalid request: a node, a site and a P-256 or Ed25519 key are required',
    );
  const user = await context.grants.identifyUser(accessToken, context.callerName);
  const issuer = new SshCertificateIssuer(context);
  const { certificate, logins, denial } = issuer.answer({ ...target, user, key, isForRootProxy: true });
  return { certificate, logins: [...logins], denial };
}

/** Tells a root proxy whose SSH key this is. With a signature, it also logs the user in. */
async function logInBySsh(
  { signed, signature, address, ...request }: registry.LogInBySshRequest,
  { activePolicy, logins }: SshServices,
): Promise<registry.LogInBySshResponse> {
  const key = Buffer.from(request.key).toString('base64');
  const user = activePolicy.userOfSshKey(key);
  if (user === undefined || signature.length === 0) return { user: user ?? '', accessToken: '' };
  const proof = { signed: Buffer.from(signed), signature: Buffer.from(signature) };
  try {
    return { user, accessToken: (await logins.withSshKey(user, key, proof, address)).token.reveal() };
  } catch (error) {
    // The gateway shows these causes to the holder of the key.
    if (
      !(error instanceof RegistryRequestError) ||
      ['mfa-missing', 'sign-on-required', 'unavailable'].includes(error.code)
    )
      throw error;
    if (error.challenge !== undefined) return { user, accessToken: '', mfaChallenge: JSON.stringify(error.challenge) };
    throw new RegistryRequestError('denied', error.message);
  }
}

function splitLogin(text: string): { readonly target: string; readonly login: string | undefined } {
  return { target: text.replace(LOGIN_PREFIX, ''), login: LOGIN_PREFIX.exec(text)?.[1] };
}

function readSshTarget(text: string): Target {
  return readTarget(parseTarget(text, 'required'));
}

function readKey(base64: string): KeyObject {
  const key = parsePublicKey(Buffer.from(base64, 'base64'));
  if (key?.asymmetricKeyType === 'ec') return key;
  throw new RegistryRequestError('invalid', 'invalid key', 'send a P-256 public key as DER');
}
