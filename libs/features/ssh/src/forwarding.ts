/** Authorizes and audits SSH forwards that go through a node's SSH server, and so are not dials. */
import { isIPv4 } from 'node:net';
import { escapeInvalidBytes, formatTarget } from '@xylem/base';
import type { Target } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { formatAccessDuration, formatReservation } from '@xylem/policy';
import type { HostPort, MfaRequirement, RecordedChannel, Rule, TargetAlias } from '@xylem/policy';

/** `local` is `ssh -L` or `-D`, and `remote` is `ssh -R`. Addresses and paths are on the node. */
export type SshForward =
  | { readonly type: 'agent' | 'x11' }
  | { readonly type: 'local' | 'remote'; readonly host: string; readonly port: number }
  | { readonly type: 'local-socket' | 'remote-socket'; readonly path: string };

/** A user's dial to a node under one of the node's names. */
interface NamedDial extends Target {
  readonly user: string;
  readonly isListedNode?: boolean | undefined;
}

interface HostAlias {
  readonly name: string;
  readonly isNode: boolean;
  /** The SSH server's port under this name. Older agents do not report it. */
  readonly port?: number | undefined;
}

/** The policy queries that are needed to authorize a forward. They use the current policy. */
export interface ForwardGate {
  /** Whether a policy change closes the open connections that it denies. */
  readonly cutsOpenConnections: boolean;
  /** Whether the user may reach the target, with or without recording or sealing. */
  mayDial(dial: NamedDial): boolean;
  /** Returns a deny, record or seal rule that covers a port of the node. */
  restriction(dial: NamedDial, port: number | 'any'): Rule | undefined;
  mfaRequirementOnNode(dial: NamedDial, port: number | 'any'): MfaRequirement | undefined;
  /** Returns a denial message if the `record` rules do not allow this kind of channel. */
  channelDenial(dial: NamedDial, aliases: readonly TargetAlias[], channel: RecordedChannel): string | undefined;
}

export interface ForwardAuthorizerDeps {
  readonly gate: ForwardGate;
  readonly audit: Pick<AuditLog, 'record' | 'healthy'>;
  /** Whether to deny forwards while the audit log cannot be written (`audit.required`). */
  readonly isAuditRequired: boolean;
  readonly user: string;
  /** Client address as host:port. */
  readonly source: string;
  /** The node's SSH server. */
  readonly target: Target;
  /** Login name on the node. */
  readonly login: string;
  readonly isRecorded: boolean;
  /**
   * If set, forwards are audited but not restricted. Used for an unrecorded login, whose client could forward freely on
   * a direct connection to the node.
   */
  readonly allowsAllForwards?: boolean;
  /** Whether this is a delegated login. Its forwards are refused, because they could reach beyond its scope. */
  readonly isDelegated?: boolean;
  /** The host's addresses and other names, from the agent's grant. Their restrictions apply to forwards too. */
  readonly aliases: readonly HostAlias[];
  /** The databases on the host, from the agent's grant. A recorded login may not forward to their ports. */
  readonly databases: readonly { readonly node: string; readonly port: number }[];
  /** The nodes' ports on the host, from the agent's grant. No login may forward to one that is closed for an app. */
  readonly hostPorts: readonly HostPort[];
  /** Time of the last second-factor verification before the client connected, in Unix milliseconds, or 0 if none. */
  readonly mfaAtMs: number;
  /**
   * Returns the time of the last second-factor verification. Fetches it again if the known time is more than `maxAgeMs`
   * ago.
   */
  readonly lastMfaAt: (maxAgeMs: number) => Promise<number>;
}

/** Rate limit for new forwards, because each one writes an audit record. */
const MAX_FORWARDS_PER_SECOND = 200;
const MAX_PORT = 65_535;
const MAX_AUDITED_CHARACTERS = 256;

export function formatForwardAddress(forward: SshForward): string {
  return 'port' in forward ? `${forward.host}:${forward.port}` : 'path' in forward ? forward.path : '';
}

/** Reports whether a forward's host names the node itself. */
export function isNodeLoopback(host: string): boolean {
  return host.toLowerCase() === 'localhost' || host === '::1' || (isIPv4(host) && host.startsWith('127.'));
}

/**
 * Authorizes the forwards of one SSH login. The node's loopback ports need no allow rule, because a user with an
 * unrecorded shell can already reach them. Deny, record and seal rules and `mfa` requirements apply to these ports as
 * they do to a dial.
 */
export class ForwardAuthorizer {
  readonly #deps: ForwardAuthorizerDeps;
  #second = 0;
  #countInSecond = 0;
  #mfaAtMs: number;
  #isRefreshingMfa = false;

  constructor(deps: ForwardAuthorizerDeps) {
    this.#deps = deps;
    this.#mfaAtMs = deps.mfaAtMs;
  }

  /** Audits a new forward. Returns a user-facing reason why it is denied, or undefined if it is allowed. */
  authorize(forward: SshForward): string | undefined {
    const { audit, isAuditRequired } = this.#deps;
    if (this.#exceedsRateLimit()) return `rate limit exceeded (${MAX_FORWARDS_PER_SECOND} forwards/s); try again`;
    const cause =
      isAuditRequired && !audit.healthy
        ? 'port forwarding must be audited, but the audit log cannot be written'
        : (this.#denial(forward) ?? this.#mfaDenial(forward));
    this.#audit(forward, cause);
    return cause;
  }

  /**
   * Audits that a recorded login's forward was refused because it leads to an SSH server. Returns the message for the
   * user.
   */
  refuseSshServer(forward: SshForward): string {
    const cause = `${escapeInvalidBytes(formatForwardAddress(forward))} is an SSH server, whose sessions would not be recorded; connect to that SSH port of the node directly instead`;
    this.#audit(forward, cause);
    return cause;
  }

  #audit(forward: SshForward, cause: string | undefined): void {
    const { audit, user, source, target, login } = this.#deps;
    const address = escapeInvalidBytes(formatForwardAddress(forward));
    audit.record({
      kind: 'user.ssh-forward',
      actor: `user/${user}`,
      subject: formatTarget(target),
      outcome: cause === undefined ? 'done' : 'denied',
      details: {
        type: forward.type,
        ...(address !== '' && { address: address.slice(0, MAX_AUDITED_CHARACTERS) }),
        login,
        source,
        ...(cause !== undefined && { cause }),
      },
    });
  }

  /** Reports whether the current policy still allows new connections through a forward. */
  isAllowed(forward: SshForward): boolean {
    return (this.#denial(forward) ?? this.#mfaDenial(forward)) === undefined;
  }

  /** Reports whether a policy change requires an open forward to be closed. */
  mustClose(forward: SshForward): boolean {
    return this.#deps.gate.cutsOpenConnections && this.#denial(forward) !== undefined;
  }

  /** Returns a user-facing reason if the `record` rules do not allow this kind of channel. */
  channelDenial(channel: RecordedChannel): string | undefined {
    const { gate, user, target } = this.#deps;
    const aliases = this.#listNames()
      .slice(1)
      .map(({ node, port, isListedNode }) => ({ node, port, isListedNode }));
    return gate.channelDenial({ ...target, user }, aliases, channel);
  }

  /** Like `channelDenial`, for a channel that is already open. */
  openChannelDenial(channel: RecordedChannel): string | undefined {
    return this.#deps.gate.cutsOpenConnections ? this.channelDenial(channel) : undefined;
  }

  #denial(forward: SshForward): string | undefined {
    if (this.#deps.isDelegated === true) return 'a delegated login cannot forward ports, sockets, X11 or an SSH agent';
    const { gate, user, target, isRecorded } = this.#deps;
    const dial = { ...target, user };
    if (!gate.mayDial(dial)) return `the policy no longer allows you to reach ${formatTarget(target)}`;
    if (this.#deps.allowsAllForwards === true) return undefined;
    // A recorded session needs only the channel check, because the agent's grant already applied the rules for its SSH
    // port.
    const restriction = isRecorded ? this.channelDenial('forward') : this.#findRestriction(target.port);
    if (restriction !== undefined) return restriction;
    const database = (isRecorded ? this.#deps.databases : []).find(
      ({ port }) => forward.type === 'local-socket' || (forward.type === 'local' && forward.port === port),
    );
    if (database !== undefined)
      return `this forward could reach a database directly; use xylem db connect ${database.node}.${target.leaf}`;
    // A Unix socket may lead to the same service as any of the node's ports, so a restriction on any port applies.
    if (forward.type === 'local-socket') return this.#findRestriction('any') ?? this.#findClosedUpstream(0);
    if (!('port' in forward)) return undefined;
    if (forward.port > MAX_PORT) return `invalid port ${forward.port}`;
    // Refuse other addresses. The policy refers to nodes by name, so an address could belong to a denied node.
    if (forward.type === 'local' && !isNodeLoopback(forward.host))
      return 'the SSH gateway forwards only to localhost and to <node>.<site>';
    const closed = forward.type === 'local' ? this.#findClosedUpstream(forward.port) : undefined;
    return closed ?? this.#findRestriction(forward.port);
  }

  /** Describes a rule that closes a port of the host, or with 0 a Unix socket there, as the upstream of an app. */
  #findClosedUpstream(hostPort: number): string | undefined {
    const { gate, user, target, hostPorts } = this.#deps;
    for (const { node, port } of hostPorts.filter((each) => each.hostPort === hostPort)) {
      const upstream = { leaf: target.leaf, node, port };
      const rule = gate.restriction({ ...upstream, user, isListedNode: true }, port);
      const [app] = rule?.reservedFor ?? [];
      if (rule && app) return formatReservation(formatTarget(upstream), user, rule.name, app.host);
    }
    return undefined;
  }

  /** Returns the node under each of its names. */
  #listNames(): readonly NamedDial[] {
    const { user, target, aliases } = this.#deps;
    return [
      { ...target, user },
      ...aliases.map(({ name, isNode, port = target.port }) => ({
        ...target,
        user,
        node: name,
        port,
        isListedNode: isNode,
      })),
    ];
  }

  /** Describes a deny, record or seal rule that covers a port of the node. Returns undefined if there is none. */
  #findRestriction(port: number | 'any'): string | undefined {
    const { gate, target } = this.#deps;
    const [rule] = this.#listNames().flatMap((dial) => gate.restriction(dial, port) ?? []);
    if (rule === undefined) return undefined;
    const subject = `${port === 'any' ? 'a port' : `port ${port}`} of ${target.node}.${target.leaf}`;
    const requirement = rule.effect === 'seal' ? 'requires end-to-end encryption on' : 'requires recording on';
    return `rule ${rule.name} ${rule.effect === 'deny' ? 'denies' : requirement} ${subject}`;
  }

  /**
   * Checks a rule's `mfa` requirement for a new forward or connection. Open connections are not closed when the
   * verification expires.
   */
  #mfaDenial(forward: SshForward): string | undefined {
    const { gate, target } = this.#deps;
    const port = 'port' in forward ? forward.port : forward.type === 'local-socket' ? 'any' : undefined;
    if (port === undefined || this.#deps.allowsAllForwards === true) return undefined;
    const [required] = this.#listNames()
      .flatMap((dial) => gate.mfaRequirementOnNode(dial, port) ?? [])
      .sort((a, b) => a.maxAgeMs - b.maxAgeMs);
    if (required === undefined || Date.now() - this.#mfaAtMs <= required.maxAgeMs) return undefined;
    void this.#refreshMfaTime(required.maxAgeMs);
    const node = `${target.node}.${target.leaf}`;
    const subject = `${port === 'any' ? 'a port' : `port ${port}`} of ${node}`;
    const remedy =
      forward.type === 'local'
        ? `use xylem forward ${node}:${port}, or connect to the gateway as the user "mfa" and forward to ${node}:${port}`
        : 'this login was not verified within that time';
    const age = formatAccessDuration(required.maxAgeMs);
    return `rule ${required.rule} requires second-factor verification within the last ${age} for ${subject}; ${remedy}`;
  }

  /**
   * Fetches the latest verification time for later forwards. The user may have verified elsewhere, such as in the web
   * UI.
   */
  async #refreshMfaTime(maxAgeMs: number): Promise<void> {
    if (this.#isRefreshingMfa) return;
    this.#isRefreshingMfa = true;
    this.#mfaAtMs = Math.max(this.#mfaAtMs, await this.#deps.lastMfaAt(maxAgeMs));
    this.#isRefreshingMfa = false;
  }

  #exceedsRateLimit(): boolean {
    const second = Math.floor(performance.now() / 1_000);
    this.#countInSecond = second === this.#second ? this.#countInSecond + 1 : 1;
    this.#second = second;
    return this.#countInSecond > MAX_FORWARDS_PER_SECOND;
  }
}
