import { createPublicKey } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import {
  SEALING_PATH,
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
import { parseTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { enrolmentOperation, operation } from '@xylem/operations/operation';
import { authenticateAgent, authenticateSignature, requireUser, verifySignature } from '@xylem/operations/proofs';
import { parseBody, parseRequestJson, signedBody } from '@xylem/operations/request-body';
import { sshGatewayKey, verifyHostKey } from '@xylem/pki';
import { RegistryService } from '@xylem/wire/registry';
import * as z from 'zod';
import type { Operation } from '../api/services.ts';
import { describeAccounts } from './account-states.ts';

/** The start of `login@node.leaf:port`. */
const LOGIN_PREFIX = /^(.{1,256})@/;
const sshTargetField = z.string().refine((text) => parseSshTarget(text).ok);

/** The statements and SSH certificates on which dials are decided. Each is bound to the root proxy or user who asks. */
export const GRANT_OPERATIONS: readonly Operation[] = [
  operation(RegistryService.getLeafPolicy, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { grants, callerName }) => grants.leafPolicy(request, callerName),
  }),
  operation(RegistryService.getRevocationList, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (_request, { grants, callerName }) => grants.revocationList(callerName),
  }),
  operation(RegistryService.getSession, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { grants, callerName, settings }) => {
      // A session would let a root proxy sign dials on a user's behalf.
      if (settings.grants?.requireSigned !== true) return grants.session(request, callerName);
      const message = 'grants.requireSigned allows only dials that the xylem client signs';
      throw new RegistryRequestError('denied', message, 'use xylem connect, forward or proxy');
    },
  }),
  operation(RegistryService.getSshCertificate, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (request, { grants, callerName }) => grants.sshCertificate(request, callerName),
  }),
  operation(RegistryService.getSshGateway, {
    caller: 'root-proxy',
    viaRootProxy: 'never',
    handle: (_request, { caService, root }) => ({ hostKey: sshGatewayKey(caService.keyring.secrets[0]), root }),
  }),
  enrolmentOperation(
    { path: SSH_PATH, body: signedBody(sshTargetField) },
    {
      caller: 'user-or-agent',
      viaRootProxy: 'never',
      proof: (body, context) => {
        const presented = verifySignature(body, context);
        const { identity } = presented;
        const isOwnSite = identity.kind === 'agent' && identity.leaf === readTarget(parseSshTarget(body.request)).leaf;
        return isOwnSite ? { ...presented, user: undefined } : requireUser(presented, context);
      },
      handle: ({ request }, { ssh }, { user, publicKey: key }) => {
        const { node, leaf, port } = readTarget(parseSshTarget(request));
        const login = LOGIN_PREFIX.exec(request)?.[1];
        if (user !== undefined) return ssh.answer({ user, leaf, node, port, key, login });
        // Agents fetch the CA keys to configure the SSH servers in their own leaf cluster.
        const keys = {
          authorities: ssh.authorities(node, leaf),
          portAuthorities: ssh.authorities(node, leaf, port),
        };
        return { ...keys, certificate: '', logins: [], notAfterMs: 0, denial: 'only users can log in to SSH servers' };
      },
    },
  ),
  // Tells a client which account it logs in to by default, for an inventory of many nodes.
  enrolmentOperation(
    { path: SSH_LOGINS_PATH, body: signedBody(z.string().max(6_000)) },
    {
      caller: 'user',
      viaRootProxy: 'never',
      proof: authenticateSignature,
      handle: ({ request }, { access }, { user }) => ({
        logins: parseBody(sshLoginsRequestSchema, parseRequestJson(request)).targets.map(
          (text) => access.activePolicy.loginsFor({ ...readTarget(parseTarget(text, 'required')), user })[0] ?? '',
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
      handle: (body, { ssh, caService, domain }, { user }) => {
        const request = parseBody(sshSignRequestSchema, parseRequestJson(body.request));
        const target = readTarget(parseTarget(request.target, 'required'));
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
            : ssh.signLogin({ ...target, user }, hostKey, Buffer.from(request.data, 'base64'));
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
      handle: (body, { ssh, callers }, { leaf, agent }) => {
        const { ticket, login, ...request } = parseBody(sshRecordedRequestSchema, parseRequestJson(body.request));
        const target = readTarget(parseTarget(request.target, 'required'));
        const user = target.leaf === leaf ? ssh.verifyTicket(target, ticket) : undefined;
        if (user === undefined)
          throw new RegistryRequestError(
            'denied',
            'the SSH certificate has expired or is for another node',
            'connect again',
          );
        const ended = callers.finalRefusal(`user/${user}`, Date.now());
        if (ended !== undefined) throw new RegistryRequestError('denied', ended.detail, ended.remedy);
        const { certificate, notAfterMs, denial } = ssh.answer({
          ...target,
          user,
          login,
          agent,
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
  // Tells a client whether it may accept an unsealed connection to a target.
  enrolmentOperation(
    { path: SEALING_PATH, body: signedBody(z.string().max(300)) },
    {
      caller: 'user',
      viaRootProxy: 'never',
      proof: authenticateSignature,
      handle: ({ request }, { access }, { user }) => ({
        rule: access.activePolicy.sealRuleFor({ ...readTarget(parseTarget(request)), user }) ?? '',
      }),
    },
  ),
];

function parseSshTarget(text: string): ReturnType<typeof parseTarget> {
  return parseTarget(text.replace(LOGIN_PREFIX, ''), 'required');
}

function readTarget(parsed: ReturnType<typeof parseTarget>): Target {
  if (parsed.ok) return parsed.target;
  throw new RegistryRequestError('invalid', 'invalid target', 'write <node>.<site>:<port>');
}

function readKey(base64: string): KeyObject {
  try {
    const key = createPublicKey({ key: Buffer.from(base64, 'base64'), format: 'der', type: 'spki' });
    if (key.asymmetricKeyDetails?.namedCurve === 'prime256v1') return key;
  } catch {
    // A malformed key gets the same answer as one of another type.
  }
  throw new RegistryRequestError('invalid', 'invalid key', 'send a P-256 public key as DER');
}
