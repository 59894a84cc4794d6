/** Checks of the CA, the identities that it has issued, and the machines that wait for approval. */
import { listFirst, suggest } from '@xylem/base';
import type { Remedy } from '@xylem/base';
import { AdminService, fetchAllPages } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { formatApproximateDuration } from '../format.ts';
import { found, passed } from './finding.ts';
import type { Finding } from './finding.ts';
import type { Call, Sources } from './sources.ts';
import { checkWebCertificate } from './web-certificate.ts';

/**
 * Fraction of a certificate's lifetime after which renewal is overdue. Services normally renew at the halfway point.
 */
const OVERDUE_SHARE = 2 / 3;
/** Warn well before the CA expires, because a rotation waits for every machine, even those switched off for weeks. */
const CA_WARNING_MS = 180 * 86_400_000;
const MAX_NAMED = 10;

export async function checkAuthority({ registry, status, isUnsupported }: Sources): Promise<readonly Finding[]> {
  if (registry === undefined) return [];
  const authority = await registry(AdminService.getAuthority, {}).catch((error: unknown) => {
    if (isUnsupported?.(error) !== true) throw error;
  });
  if (authority === undefined) return [passed('authority', 'certificates come from an external CA')];
  const expiring = authority.roots
    .filter(({ state, notAfterMs }) => state === 'active' && Number(notAfterMs) - Date.now() < CA_WARNING_MS)
    .map(({ notAfterMs }) => {
      const cause = `the root certificate is valid until ${new Date(Number(notAfterMs)).toISOString()}`;
      return found('ca-expiring', { what: 'authority', cause });
    });
  // If a root proxy's status is available, `checkMesh` already checks this certificate.
  const web = status === undefined ? checkWebCertificate(authority.webCertificate, Date.now()) : [];
  return [rotationFinding(authority), ...expiring, ...checkStranded(authority), ...checkSshKeys(authority), ...web];
}

/** During a rotation, `lagging` predicts the effect of the next step, so nothing in it is stranded yet. */
export function checkStranded({ phase, lagging }: admin.GetAuthorityResponse): readonly Finding[] {
  const stranded = lagging.filter(({ outcome }) => outcome === 'no-handover' || outcome === 'old-release');
  if (phase !== 'steady' || stranded.length === 0) return [];
  const names = stranded.map(({ identity }) => identity);
  const cause = `${listFirst(names, MAX_NAMED)} cannot follow the last CA rotation`;
  return [found('ca-stranded', { what: 'authority', cause })];
}

function checkSshKeys({ newSshKeys }: admin.GetAuthorityResponse): readonly Finding[] {
  if (newSshKeys === undefined || newSshKeys.serverCount === 0) return [];
  const { replacedAtMs, servers, serverCount } = newSshKeys;
  const named =
    servers.slice(0, MAX_NAMED).join(', ') + (serverCount > MAX_NAMED ? ` and ${serverCount - MAX_NAMED} more` : '');
  const age = formatApproximateDuration(Math.max(0, Date.now() - Number(replacedAtMs)));
  const cause = `the SSH keys were replaced ${age} ago, and the registry cannot see whether ${named} got the new keys`;
  return [found('ssh-keys-replaced', { what: 'authority', cause })];
}

export async function checkIdentities(
  call: Call,
  isUnsupported: Sources['isUnsupported'],
): Promise<readonly Finding[]> {
  const pages = await fetchAllPages((page) => call(AdminService.listIdentities, page));
  const identities = pages.flatMap((page) => page.identities).filter(({ isRetired }) => isRetired !== true);
  const pending = await fetchPendingDevices(call).catch((error: unknown) => {
    if (isUnsupported?.(error) !== true) throw error;
  });
  const returning = new Set(pending?.map((device) => device.returning?.identity));
  const now = Date.now();
  const findings = identities.flatMap((record) => identityFinding(record, now, returning.has(record.identity)) ?? []);
  const healthy = identities.length - findings.length;
  return healthy === 0 ? findings : [...findings, passed('identities', `${healthy} of ${identities.length} are valid`)];
}

export async function checkApprovals(call: Call): Promise<readonly Finding[]> {
  const pending = await fetchPendingDevices(call);
  if (pending.length === 0) return [];
  const cause = `${pending.length === 1 ? '1 machine is' : `${pending.length} machines are`} waiting for approval`;
  // List the newest first: a machine that loses its key sends a new request at every boot, and only the latest counts.
  pending.sort((a, b) => Number(b.requestedAtMs - a.requestedAtMs));
  return [
    found('approval-pending', { what: 'approvals', cause, subjects: [] }),
    ...pending.map((device) => approvalFinding(device, Date.now())),
  ];
}

async function fetchPendingDevices(call: Call): Promise<admin.Device[]> {
  const pages = await fetchAllPages((page) => call(AdminService.listDevices, { ...page, pendingOnly: true }));
  return pages.flatMap(({ devices }) => devices);
}

export function describeDeviceNotes({ leaf, reflashed, nameTaken, ephemeral, returning }: admin.Device): string {
  const notes = [
    reflashed && 're-flashed',
    nameTaken && 'name taken',
    ephemeral && 'ephemeral',
    leaf === '' && 'root proxy',
    returning !== undefined && `returning after ${formatApproximateDuration(Number(returning.awayMs))}`,
    returning?.superseded !== undefined && 'earlier key',
    returning?.superseded?.unverified === true && 'UNVERIFIED',
    returning?.superseded?.nameConnected === true && 'NAME CONNECTED',
    returning?.keyCopied === true && 'KEY COPIED',
  ];
  return notes.filter((note) => note !== false).join(', ') || '-';
}

function approvalFinding(device: admin.Device, now: number): Finding {
  const { id, leaf, agent, address, requestedAtMs, reflashed, returning } = device;
  const age = formatApproximateDuration(Math.max(0, now - Number(requestedAtMs)));
  const notes = describeDeviceNotes(device);
  const name = `${leaf || 'proxy'}/${agent}`;
  const request = `${name} asked from ${address} ${age} ago${notes === '-' ? '' : ` (${notes})`}`;
  const risk =
    returning?.superseded?.nameConnected === true ? '; approval disconnects the machine that has this name' : '';
  const remedy = [suggest('approve-machine', reflashed ? `${id} --replace` : id, 'if this is your machine,')];
  return found('approval-pending', { what: 'approval', cause: request + risk, remedy, subjects: [name] });
}

function rotationFinding({ phase, behind }: admin.GetAuthorityResponse): Finding {
  const what = 'authority';
  if (behind.length > 0) {
    const cause = `${phase}; identities that have not renewed yet: ${behind.join(', ')}`;
    return found('ca-rotating', { what, cause, remedy: 'see xylem ca status' });
  }
  if (phase === 'steady') return passed(what, 'one root certificate is trusted and in use');
  return found('ca-rotating', { what, cause: `a rotation is in phase ${phase}` });
}

/** Returns a warning for a revoked, expired or overdue identity, or undefined for a healthy one. */
export function identityFinding(record: admin.IdentityRecord, now: number, isReturning = false): Finding | undefined {
  const { identity, state, detail, generation } = record;
  const warn = (cause: string, remedy: Remedy | string): Finding =>
    found('identity-unusable', { what: identity, cause, remedy: [remedy] });
  const isUser = identity.startsWith('user/');
  const removal = `xylem identities rm ${identity}`;
  const revoked = detail === '' ? 'revoked' : `revoked: ${detail}`;
  if (state === 'revoked') return warn(revoked, isUser ? '' : `to stop listing it: ${removal}`);
  const [from, to] = [Number(record.issuedAtMs), Number(record.notAfterMs)];
  if (now > to) {
    const expired = `its certificate expired ${formatApproximateDuration(now - to)} ago`;
    if (isReturning) return warn(`${expired}, and it is waiting for approval`, suggest('see-machines', '--pending'));
    const remedy = isUser
      ? 'the user must log in again'
      : `start the service, or if it was decommissioned, run: ${removal}`;
    return warn(expired, remedy);
  }
  if (isUser || now <= from + (to - from) * OVERDUE_SHARE) return undefined;
  return warn(
    `its certificate (generation ${generation}) is overdue for renewal and expires in ${formatApproximateDuration(to - now)}`,
    "see the service's log",
  );
}
