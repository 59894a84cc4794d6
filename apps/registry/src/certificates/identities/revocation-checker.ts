import type { AuditLog } from '@xylem/audit';
import {
  DISTRUSTED_CODE,
  KnownRoots,
  REVOCATIONS_PREFIX,
  RevocationSet,
  decodeRevocation,
  formatDistrustMessage,
  listRootNames,
  BACKDATE_MS,
  parseIdentity,
} from '@xylem/pki';
import type { GrpcServer } from '@xylem/grpc';
import type { StreamPeer } from '@xylem/connection';
import { readDistrustedRoots } from '../ca/distrusted-roots.ts';
import { formatIdentityPath } from './enrolments.ts';
import type { StoreMirror } from '../../store/mirror.ts';

export interface RegistryRevocationCheckerDeps {
  readonly mirror: StoreMirror;
  readonly domain: string;
  readonly registry: string;
  readonly audit: Pick<AuditLog, 'record'>;
}

type RevocableServers = Readonly<Record<'grpc' | 'admin', Pick<GrpcServer, 'terminate'>>>;

interface AwaitedCall {
  readonly address: string;
  /** Set if the caller's connection must be closed after the response. */
  terminate?: () => void;
}

/** Time allowed for sending a response before the connection is closed. */
const RESPONSE_GRACE_MS = 500;

/**
 * Tracks revocations and distrusted roots, disconnects the affected clients immediately, and rejects their later
 * requests.
 */
export class RegistryRevocationChecker {
  readonly #revocations = new RevocationSet();
  readonly #deps: RegistryRevocationCheckerDeps;
  readonly #roots = new KnownRoots();
  #distrusted: readonly string[] = [];
  #distrustedBundle = '';
  /** A local version counter. Store revisions are unsuitable, because they go backwards after a restore. */
  #lists = 0n;
  #servers: RevocableServers | undefined;
  readonly #awaited = new Set<AwaitedCall>();

  constructor(deps: RegistryRevocationCheckerDeps) {
    this.#deps = deps;
    deps.mirror.onChange(() => this.#changed());
  }

  /**
   * Sets the servers to disconnect clients from. On the `admin` server, a revoked user stays connected, and each call
   * fails with an error that explains the revocation.
   */
  attach(servers: RevocableServers): void {
    this.#servers = servers;
  }

  /** Returns why the peer must be rejected, if its certificate is from a distrusted root. */
  checkIssuer(peer: Pick<StreamPeer, 'certificate'>): string | undefined {
    const root = this.#distrusted.length === 0 ? undefined : this.#roots.findIssuer(peer.certificate);
    return root !== undefined && this.#distrusted.includes(root) ? formatDistrustMessage(root) : undefined;
  }

  /** Returns why the peer must be rejected, or undefined if its certificate is not revoked. */
  refusal(identity: string, { notBeforeMs }: StreamPeer): string | undefined {
    return this.checkCredential(identity, (notBeforeMs ?? 0) + BACKDATE_MS);
  }

  /** Like `refusal`, for any credential that was issued at the given time. */
  checkCredential(identity: string, issuedAtMs: number): string | undefined {
    const record = this.#revocations.find(identity, issuedAtMs);
    return record === undefined ? undefined : 'its certificate was revoked';
  }

  /**
   * Keeps the connection open until the response is sent, even if the call revokes the credential that it was made
   * with. New calls are refused.
   */
  async keepConnected<Result>({ address }: StreamPeer, response: Promise<Result>): Promise<Result> {
    const call: AwaitedCall = { address };
    this.#awaited.add(call);
    return response.finally(() => {
      this.#awaited.delete(call);
      if (call.terminate !== undefined) setTimeout(call.terminate, RESPONSE_GRACE_MS).unref();
    });
  }

  #terminate(server: RevocableServers['grpc'], matches: (peer: StreamPeer) => boolean, detail: string): number {
    return server.terminate((peer) => {
      if (!matches(peer)) return false;
      const call = [...this.#awaited].find(({ address }) => address === peer.address);
      if (call !== undefined) call.terminate = () => void server.terminate(matches, detail);
      return call === undefined;
    }, detail);
  }

  #changed(): void {
    this.#lists += 1n;
    const records = this.#deps.mirror.under(REVOCATIONS_PREFIX).flatMap((text) => decodeRevocation(text) ?? []);
    if (this.#revocations.replace(this.#lists, records).length > 0 && this.#servers !== undefined) {
      this.#terminate(this.#servers.grpc, (peer) => this.#isRevoked(peer), 'revoked');
      const isProxy = ({ uris }: StreamPeer): boolean => parseIdentity(uris, this.#deps.domain).kind === 'proxy';
      this.#terminate(this.#servers.admin, (peer) => isProxy(peer) && this.#isRevoked(peer), 'revoked');
    }
    const bundle = readDistrustedRoots(this.#deps.mirror);
    if (bundle === this.#distrustedBundle) return;
    const before = this.#distrusted;
    [this.#distrustedBundle, this.#distrusted] = [bundle, listRootNames(bundle)];
    this.#roots.add(bundle);
    for (const root of this.#distrusted) if (!before.includes(root)) this.#cutRoot(root);
  }

  #cutRoot(root: string): void {
    const { registry, audit } = this.#deps;
    const isIssued = (peer: StreamPeer): boolean => this.#roots.findIssuer(peer.certificate) === root;
    let sessions = 0;
    for (const server of this.#servers === undefined ? [] : [this.#servers.grpc, this.#servers.admin])
      sessions += this.#terminate(server, isIssued, formatDistrustMessage(root));
    if (sessions === 0) return;
    const details = { reason: DISTRUSTED_CODE, sessions };
    audit.record({ kind: 'identity.cut', actor: `registry/${registry}`, subject: root, outcome: 'done', details });
  }

  #isRevoked(peer: StreamPeer): boolean {
    const { domain } = this.#deps;
    const parsed = parseIdentity(peer.uris, domain);
    return parsed.kind !== 'problem' && this.refusal(formatIdentityPath(parsed, domain), peer) !== undefined;
  }
}
