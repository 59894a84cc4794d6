import type { KeyObject } from 'node:crypto';
import { formatTarget } from '@xylem/base';
import type { Target, Delegation } from '@xylem/base';
import { CLOCK_TOLERANCE_MS } from '@xylem/pki/statements';
import {
  parseHostBoundLogin,
  RECORDING_TICKETS,
  SshLoginSigner,
  SshNodeAuthority,
  verifySshCertificate,
} from '@xylem/pki';
import type { SshCertificateResponse } from '@xylem/api';
import { formatDenial, findScopeDenial } from '@xylem/policy';
import type { LoginPolicy, SshServices, UserTarget } from './services.ts';

/** A request for a certificate that lets a user log in to one node with the given key. */
interface SshCertificateIssueRequest extends UserTarget {
  readonly key: KeyObject;
  /** The requested login name. No certificate is issued unless the policy allows it. */
  readonly login?: string | undefined;
  /**
   * Set if a root proxy holds the key. The root proxy uses the certificate for one login to this port, and never passes
   * the certificate to the user.
   */
  readonly isForRootProxy?: boolean;
  /** Set if an agent holds the key. The agent logs in as `login` and records the session. */
  readonly agent?: string;
  /** The name of the delegated login on whose behalf `agent` logs in. */
  readonly delegate?: string | undefined;
  /**
   * Set for a delegated login, which gets recording tickets instead of certificates, so that the agent authorizes each
   * SSH login.
   */
  readonly delegation?: Delegation | undefined;
  /** When the login ends for which a user gets the certificate. */
  readonly loginEndMs?: number;
}

interface SshCertificateIssueResult {
  /** The certificate, or an empty string if the request was denied. */
  readonly certificate: string;
  readonly logins: readonly string[];
  readonly notAfterMs: number;
  /** The node's CA public keys, as returned by `SshCertificateIssuer.listAuthorities`. */
  readonly authorities: readonly string[];
  /** The reason for a denial, or an empty string if a certificate was issued. */
  readonly denial: string;
  readonly portAuthorities: readonly string[];
  readonly portBound?: SshCertificateResponse['portBound'];
  readonly requestable?: SshCertificateResponse['requestable'];
}

/** Certificate lifetime. An SSH session must start within it, but may last longer. */
const LIFETIME_MS = 5 * 60_000;

interface IssuerDeps extends Pick<SshServices, 'audit' | 'sshSecrets'> {
  readonly policy: LoginPolicy;
  readonly users: SshServices['directory'];
}

function formatLoginDenial(policy: LoginPolicy, question: UserTarget): string {
  const decision = policy.decide(question);
  if (!decision.allowed || !policy.isDatabase(question)) return formatDenial(decision, question);
  const name = `${question.node}.${question.leaf}`;
  return `${name} is a database and has no SSH server; run: xylem db connect ${name}`;
}

/** Issues SSH user certificates for the login names that the policy allows. */
export class SshCertificateIssuer {
  readonly #deps: IssuerDeps;

  constructor({
    sshSecrets,
    activePolicy,
    directory,
    audit,
  }: Pick<SshServices, 'sshSecrets' | 'activePolicy' | 'directory' | 'audit'>) {
    this.#deps = { sshSecrets, policy: activePolicy.decisions, users: directory, audit };
  }

  /**
   * Returns the lines for the `TrustedUserCAKeys` files of the node and of the port. Each list starts with the key
   * that signs.
   */
  listAuthorities({ node, leaf, port }: Target): { authorities: string[]; portAuthorities: string[] } {
    const list = (onlyPort?: number): string[] =>
      this.#deps.sshSecrets
        .ofSite(leaf)
        .map((secret) => new SshNodeAuthority(secret, `${node}.${leaf}`, onlyPort).line);
    return { authorities: list(), portAuthorities: list(port) };
  }

  answer(request: SshCertificateIssueRequest): SshCertificateIssueResult {
    const { user, leaf, node, port, key, login, isForRootProxy, agent, delegation, loginEndMs = Infinity } = request;
    const { policy, audit, sshSecrets } = this.#deps;
    const question = { user, leaf, node, port };
    const keys = this.listAuthorities(question);
    const logins = delegation ? this.#listDelegatedLogins(question, delegation, login) : policy.loginsFor(question);
    if (typeof logins === 'string')
      return {
        ...keys,
        certificate: '',
        logins: [],
        notAfterMs: 0,
        denial: this.#refuse(question, logins, delegation),
      };
    const isWrongLogin = login !== undefined && logins.length > 0 && !logins.includes(login);
    if (logins.length === 0 || isWrongLogin) {
      const denial = isWrongLogin
        ? `the policy does not allow the login name ${login}`
        : formatLoginDenial(policy, question);
      const rule = policy.findRequestableLogin(question, login);
      const offer = rule && { requestable: { rule: rule.name, maxDurationMs: rule.requestable.maxDurationMs } };
      return { ...keys, ...offer, certificate: '', logins, notAfterMs: 0, denial: this.#refuse(question, denial) };
    }
    const nowMs = Date.now();
    // The certificate must not outlive a temporary SSH login name. Otherwise, a user with permanent access to the node
    // could still start a session under that name after it has expired.
    const notAfterMs = Math.min(nowMs + LIFETIME_MS, policy.findFirstLoginExpiry(question), loginEndMs);
    const [secret] = sshSecrets.ofSite(leaf);
    const certify = (
      holder: KeyObject,
      accounts: readonly string[],
      onlyPort?: number | typeof RECORDING_TICKETS,
    ): string =>
      new SshNodeAuthority(secret, `${node}.${leaf}`, onlyPort).certify({
        key: holder,
        user,
        userId: this.#deps.users.findId(user),
        logins: accounts,
        notBeforeMs: nowMs - CLOCK_TOLERANCE_MS,
        notAfterMs,
      });
    const delegate = delegation?.name ?? request.delegate;
    const details = {
      ...(agent === undefined ? { logins: logins.join(' '), port } : { logins: login ?? '', port, agent }),
      ...(delegate !== undefined && { delegate }),
    };
    audit.record({ kind: 'user.ssh', actor: `user/${user}`, subject: `${node}.${leaf}`, outcome: 'done', details });
    const issued = { ...keys, logins, notAfterMs, denial: '' };
    if (agent !== undefined)
      return {
        ...issued,
        certificate: certify(
          key,
          logins.filter((name) => name === login),
        ),
      };
    if (isForRootProxy === true) return { ...issued, certificate: certify(key, logins) };
    if (delegation || policy.needsTicket(question))
      return { ...issued, certificate: certify(key, logins, RECORDING_TICKETS) };
    const bound = policy.portBoundLoginsFor(question);
    if (bound.length === 0) return { ...issued, certificate: certify(key, logins) };
    const portBound = {
      logins: [...bound],
      certificate: certify(key, logins, port),
      signerCertificate: certify(new SshLoginSigner(secret, user, question).publicKey, bound),
    };
    const shared = logins.filter((name) => !bound.includes(name));
    return { ...issued, portBound, certificate: shared.length === 0 ? portBound.certificate : certify(key, shared) };
  }

  /**
   * Returns the user of a valid recording ticket for the node. An ordinary certificate from the node's or the port's CA
   * is accepted too, because it may have been issued before the `record` rule existed.
   */
  verifyTicket({ node, leaf, port }: Target, ticket: string): string | undefined {
    const authorities = this.#deps.sshSecrets
      .ofSite(leaf)
      .flatMap((secret) =>
        ([RECORDING_TICKETS, undefined, port] as const).map(
          (kind) => new SshNodeAuthority(secret, `${node}.${leaf}`, kind).line,
        ),
      );
    return verifySshCertificate(ticket, authorities.join('\n'), Date.now())?.user;
  }

  /**
   * Signs a login with the key of `signerCertificate`. Returns the signature, or an error message if the login is
   * refused.
   *
   * @param hostKey The key that an agent has attested for this port.
   */
  signLogin(question: UserTarget, hostKey: Buffer, data: Buffer): Buffer | string {
    const { policy, sshSecrets } = this.#deps;
    const request = parseHostBoundLogin(data);
    if (request === undefined)
      return this.#refuse(
        question,
        'this account requires host-bound authentication (OpenSSH 8.9 or later on client and server)',
      );
    if (!request.hostKey.equals(hostKey))
      return this.#refuse(question, `the host key does not match the SSH server at ${formatTarget(question)}`);
    if (!policy.loginsFor(question).includes(request.login))
      return this.#refuse(question, 'the policy does not allow this login name');
    if (policy.needsTicket(question))
      return this.#refuse(question, 'sessions on this node are recorded or pass through its agent; connect again');
    return new SshLoginSigner(sshSecrets.ofSite(question.leaf)[0], question.user, question).sign(data);
  }

  /** Returns the accounts that a delegated login may use, or a denial message. */
  #listDelegatedLogins(question: UserTarget, delegation: Delegation, wanted?: string): readonly string[] | string {
    const { policy } = this.#deps;
    const grant = findScopeDenial(delegation, question) ?? policy.decideDelegation(question, delegation);
    if ('detail' in grant) return grant.detail;
    const logins = policy.loginsFor(question).filter((name) => grant.privileges.includes(name));
    return logins.includes(wanted ?? logins[0] ?? '')
      ? logins
      : `this delegated login may not use that account on ${formatTarget(question)}; see: xylem whoami`;
  }

  /** Audits a refusal, and returns its cause. */
  #refuse({ user, ...target }: UserTarget, cause: string, delegation?: Delegation): string {
    const entry = {
      actor: `user/${user}`,
      subject: formatTarget(target),
      details: { cause, ...(delegation && { delegate: delegation.name }) },
    };
    this.#deps.audit.record({ ...entry, kind: 'user.ssh-refused', outcome: 'denied' });
    return cause;
  }
}
