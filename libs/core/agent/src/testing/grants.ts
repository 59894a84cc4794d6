/** An agent's grant issuer and open grants, over a policy and a clock that the test sets. */
import assert from 'node:assert/strict';
import { CertificateIssuer, createRootCa } from '@xylem/pki';
import { readPolicy, slicePolicyForLeaf } from '@xylem/policy';
import { StatementSigner, StatementVerifier } from '@xylem/pki/statements';
import { carry } from '@xylem/wire';
import type { Resolver } from '@xylem/net/resolve';
import { decodeOpen } from '../dials/request.ts';
import { identifyTarget } from '../dials/target.ts';
import { GrantIssuer } from '../grants/issuer.ts';
import type { IssuedGrant } from '../grants/issuer.ts';
import { OpenGrants } from '../grants/open-grants.ts';
import { NetworkGate } from '../networks/gate.ts';
import type { OfferedNetwork } from '../networks/schema.ts';
import { NodeList } from '../nodes/list.ts';
import type { ListedNode } from '../nodes/list.ts';
import { OwnerGate } from '../owner/gate.ts';
import type { DialRequester } from '../trust/dial-authenticator.ts';
import { LeafPolicyCache } from '../trust/leaf-policy.ts';

const DOMAIN = 'xylem.internal';
const POLICY_LIFETIME_MS = 900_000;
const authority = await createAuthority();

export async function createAuthority(): Promise<CertificateIssuer> {
  return new CertificateIssuer({ domain: DOMAIN, root: await createRootCa(DOMAIN) });
}

export interface TestPolicy {
  /** Rules as they are written. Each applies to berlin, and allows alice unless it has another effect. */
  readonly rules: readonly object[];
  readonly cutOpenConnections?: boolean;
  readonly recordings?: object;
  readonly apps?: object;
  /** The further accounts in alice's record. */
  readonly userLogins?: readonly string[];
  readonly revoked?: ReadonlyMap<string, number>;
  /** A registry leaves the accounts out of a policy that is too large to sign with them. */
  readonly omitsUserLogins?: boolean;
  readonly signedBy?: CertificateIssuer;
  readonly revision?: bigint;
}

export interface TestDial extends Partial<Omit<carry.Open, 'target'>> {
  readonly node: string;
  readonly port: number;
  readonly requester?: Partial<DialRequester>;
  readonly isOnSealedLane?: boolean;
  readonly resumed?: IssuedGrant;
}

export interface TestNetworks {
  readonly networks?: readonly OfferedNetwork[];
  readonly resolve?: Resolver;
  readonly opsPort?: number;
}

export class GrantBench {
  readonly startMs = Math.floor(Date.now() / 1_000) * 1_000;
  readonly clock = { elapsedMs: 0, offsetMs: 0 };
  readonly policy: LeafPolicyCache;
  readonly grants: OpenGrants;
  whileDialWaits = (): Promise<void> => Promise.resolve();
  /** Makes the agent one that runs inside `xylem share`. */
  shareHost: string | undefined;
  readonly nodes: NodeList;
  readonly owner: OwnerGate;
  readonly #networks: NetworkGate;
  readonly #trustListeners: (() => void)[] = [];
  #ca = authority.ca;
  #revision = 0n;

  constructor(
    nodes: readonly ListedNode[],
    { networks = [], resolve = () => Promise.resolve([]), opsPort = 0 }: TestNetworks = {},
  ) {
    this.policy = new LeafPolicyCache({
      domain: DOMAIN,
      leaf: 'berlin',
      verifier: new StatementVerifier({ domain: DOMAIN, trust: () => this.#ca }),
      tls: { current: () => ({ ca: this.#ca }), onChange: (listener) => this.#trustListeners.push(listener) },
      now: () => this.clock.elapsedMs,
      wallNow: () => this.startMs + this.clock.elapsedMs + this.clock.offsetMs,
    });
    this.nodes = new NodeList(nodes, '');
    this.#networks = new NetworkGate(networks, { nodes: this.nodes, resolve, opsPort });
    const parts = { networks: this.#networks, nodes: this.nodes };
    this.owner = new OwnerGate({ identity: { dir: '/nonexistent' } }, parts);
    this.owner.onChanged = () => this.grants.decideAll();
    this.grants = new OpenGrants({ ...parts, policy: this.policy, owner: this.owner });
  }

  /** Replaces what the agent offers. */
  offer(nodes: readonly ListedNode[], networks: readonly OfferedNetwork[] = []): void {
    this.nodes.replace(nodes);
    this.#networks.replace(networks);
    this.grants.decideAll();
  }

  /** Returns the value of `until` for a rule that expires this long after the start. */
  after(ms: number): string {
    return new Date(this.startMs + ms).toISOString();
  }

  /** Replaces the trust bundle, as a renewal does. */
  trust(...authorities: readonly CertificateIssuer[]): void {
    this.#ca = authorities.map(({ ca }) => ca).join('');
    for (const listener of this.#trustListeners) listener();
  }

  /** Signs a policy and delivers it to the agent. */
  async sign({
    rules,
    cutOpenConnections = true,
    recordings,
    apps,
    userLogins = [],
    revoked = new Map(),
    omitsUserLogins = false,
    signedBy = authority,
    revision = (this.#revision += 1n),
  }: TestPolicy): Promise<void> {
    const named = rules.map((rule, index) => {
      const hasEffect = ['deny', 'record', 'seal'].some((effect) => effect in rule);
      return {
        name: `r${index}`,
        ...(!('apps' in rule) && { leaves: ['berlin'] }),
        ...(!hasEffect && { allow: ['alice'] }),
        ...rule,
      };
    });
    const read = readPolicy(JSON.stringify({ rules: named, cutOpenConnections, recordings, apps }));
    assert.ok(read.ok, JSON.stringify(read));
    const policy = {
      ...slicePolicyForLeaf(read.policy, 'berlin'),
      ...(!omitsUserLogins && { userLogins: new Map([['alice', userLogins]]) }),
    };
    const content = { leaf: 'berlin', revision, policyVersion: 1, policy, revoked };
    const signer = new StatementSigner({ issuer: () => signedBy, now: () => this.startMs });
    const result = await this.policy.update(signer.leafPolicy(content, POLICY_LIFETIME_MS));
    assert.equal(result.kind, 'accepted');
  }

  /** Signs a revocation list and delivers it to the agent. */
  async revoke(
    identities: readonly string[],
    { signedBy = authority, revision = (this.#revision += 1n) } = {},
  ): Promise<void> {
    const revoked = new Map(identities.map((identity) => [identity, this.startMs + 1]));
    const signer = new StatementSigner({ issuer: () => signedBy });
    const result = await this.policy.updateRevocations(
      signer.revocationList({ revision, revoked }, POLICY_LIFETIME_MS),
    );
    assert.equal(result.kind, 'accepted');
  }

  /** Decides a dial of alice, who is taken to be authenticated. */
  issue({
    node,
    port,
    requester,
    isOnSealedLane = false,
    resumed,
    ...open
  }: TestDial): ReturnType<GrantIssuer['issue']> {
    const alice: DialRequester = {
      ...{ kind: 'requester', user: 'alice', by: 'certificate', login: 'l1', owner: 'user/alice', mfaAtMs: 0 },
      issued: [['user/alice', this.startMs]],
      ...requester,
    };
    const cache = this.policy;
    const issuer = new GrantIssuer({
      leaf: 'berlin',
      authenticator: { check: () => Promise.resolve(alice) },
      policy: {
        current: () => cache.current(),
        signer: cache.signer,
        currentTimeMs: () => cache.currentTimeMs(),
        findRevocation: (issued) => cache.findRevocation(issued),
        waitForUpdate: () => this.whileDialWaits(),
      },
      networks: this.#networks,
      nodes: this.nodes,
      owner: this.owner,
      shareHost: this.shareHost,
    });
    const listed = this.#networks.find(node, port);
    assert.ok(listed.kind === 'listed');
    const message = carry.Open.fromPartial({ target: { leaf: 'berlin', node, port }, timeoutMs: 30_000 });
    const request = decodeOpen({ ...message, ...open }, 'p1', isOnSealedLane);
    const { signal } = new AbortController();
    return issuer.issue({ ...request, target: identifyTarget(request, listed, this.nodes), resumed, signal });
  }

  /** Opens a connection, and returns the list to which the reason is added when the connection is cut. */
  async open(dial: TestDial, isSsh = true): Promise<readonly string[]> {
    const issued = await this.issue(dial);
    assert.ok(issued.kind === 'granted', issued.kind === 'granted' ? '' : issued.detail);
    const cuts: string[] = [];
    this.grants.hold(String(Math.random()), issued, { isSsh: () => isSsh, cut: (detail) => cuts.push(detail) });
    return cuts;
  }
}
