/** The part of `xylem tokens add` that creates fleet tokens. */
import { escapeUnprintable } from '@xylem/base';
import { formatLabels, parseLabels } from '@xylem/policy/labels';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import type { Registry } from '@xylem/client/admin/admin-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readLabelInput } from '@xylem/client/terminal/label-input';
import { readSeconds } from '../../shared/admin/workload-options.ts';
import { withdrawToken } from '../../shared/admin/add-token.ts';
import type { AddedToken } from '../../shared/admin/add-token.ts';

export interface FleetTokenFlags {
  readonly role: string;
  readonly leaf?: string;
  readonly name?: string;
  readonly ttl: string;
  readonly source?: readonly string[];
  readonly label?: readonly string[];
  readonly uses?: string;
  readonly shared?: boolean;
  readonly requireApproval?: boolean;
  readonly unattendedReturn?: boolean;
  /** The offline duration, or true if the flag has no value. */
  readonly ephemeral?: string | true;
}

/** The prefix keeps a device from choosing a name that a pattern in the policy matches, such as `prod-*`. */
const DEFAULT_TEMPLATE = 'device-{hostname}';
const DEFAULT_EPHEMERAL = '10m';

/** Builds the request for a fleet token, or returns undefined without `--uses`. Throws a CommandError. */
export function fleetTokenRequest(flags: FleetTokenFlags): admin.AddFleetTokenRequest | undefined {
  const { uses, leaf, shared = false, requireApproval = false, ephemeral } = flags;
  const usage = (text: string): CommandError => new CommandError(STATUS.usage, text);
  if (uses === undefined) {
    if (!shared && !requireApproval && ephemeral === undefined && leaf?.includes('{') !== true) return undefined;
    throw usage(
      '--shared, --require-approval, --ephemeral and site templates apply only to fleet tokens; add --uses <count>',
    );
  }
  if (!/^[1-9]\d{0,8}$/.test(uses))
    throw usage(`invalid --uses ${JSON.stringify(uses)}; use a whole number, such as 500`);
  if (flags.role !== 'agent') throw usage('--uses applies only to agent tokens; omit --uses or --role');
  if (flags.name !== undefined) throw usage('a fleet token cannot be restricted to one name; omit --name or --uses');
  if (shared && leaf === undefined) throw usage('--shared requires a site; add --site <name>');
  return {
    leaf: leaf ?? DEFAULT_TEMPLATE,
    shared,
    maxUses: Number(uses),
    ttlSeconds: readSeconds('--ttl', flags.ttl),
    sources: [...(flags.source ?? [])],
    labels: formatLabels(readLabelInput(() => parseLabels(flags.label ?? []))),
    requireApproval,
    ...(flags.unattendedReturn === true && { unattendedReturn: true }),
    ephemeralSeconds:
      ephemeral === undefined ? 0 : readSeconds('--ephemeral', ephemeral === true ? DEFAULT_EPHEMERAL : ephemeral),
  };
}

export async function addFleetToken(
  { channel, deadlineMs }: Registry,
  request: admin.AddFleetTokenRequest,
): Promise<AddedToken> {
  const { token, details } = await channel.unary(AdminService.addFleetToken, request, deadlineMs);
  const [fingerprint, expiresAtMs] = [details?.fingerprint ?? '', Number(details?.expiresAtMs ?? 0)];
  if (request.unattendedReturn === true && details?.unattendedReturn !== true)
    await withdrawToken({ channel, deadlineMs }, fingerprint, 'apply --unattended-return');
  const { maxUses, leaf, shared, requireApproval } = request;
  const who = maxUses === 1 ? '1 device' : `${maxUses} devices`;
  const where = shared ? `the shared site ${leaf}` : `as sites named ${leaf}`;
  const approval = requireApproval ? ', then approve it with xylem machines approve' : '';
  const summary = `fleet token ${escapeUnprintable(fingerprint)} lets ${who} join ${where}, until ${new Date(expiresAtMs).toISOString()}`;
  const explanation = `${summary}; on each device, pipe it to xylem join or save it in identity.tokenFile${approval}\n`;
  return { token: escapeUnprintable(token), fingerprint, expiresAtMs, explanation };
}

/** Formats the USES column of `xylem tokens ls`, such as `12/500 (approval)`. */
export function formatTokenUses({ fleet, unattendedReturn }: admin.Token): string {
  if (fleet === undefined) return unattendedReturn === true ? '0/1 (unattended return)' : '0/1';
  const notes = [
    fleet.shared && 'shared',
    fleet.requireApproval && 'approval',
    fleet.ephemeralSeconds > 0 && 'ephemeral',
    unattendedReturn === true && 'unattended return',
  ];
  const text = notes.filter((note) => note !== false).join(', ');
  return `${fleet.uses}/${fleet.maxUses}${text === '' ? '' : ` (${text})`}`;
}
