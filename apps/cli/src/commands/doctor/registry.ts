import { escapeUnprintable } from '@xylem/base';
import { formatApproximateDuration } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { hasExternalCa } from '@xylem/client/admin/admin-client';
import type { Registry } from '@xylem/client/admin/admin-client';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import type { Finding } from '@xylem/client/terminal/finding';
import { fetchDevices, fetchIdentities } from '../../admin/admin-lists.ts';
import { describeNotes } from '../admin/devices.ts';
import { checkWebCertificate } from './web-certificate.ts';
import { describeRegistryProblems } from './writes.ts';

/**
 * Fraction of a certificate's lifetime after which renewal is overdue. Services normally renew at the halfway point.
 */
const OVERDUE_SHARE = 2 / 3;
const WAITING = 'waiting for approval; see: xylem machines ls --pending';

/**
 * `doctor --admin-dir`: checks the CA rotation, and finds identities that are revoked, expired or overdue for renewal,
 * and machines that wait for approval.
 */
export async function diagnoseRegistry(
  registry: Registry,
  now: number,
  found: (finding: Finding) => void,
): Promise<void> {
  const health = await registry.channel
    .unary(AdminService.getHealth, {}, registry.deadlineMs)
    .catch((error: unknown) => {
      if (isUnimplemented(error)) return undefined;
      throw error;
    });
  if (health !== undefined) describeRegistryProblems(health).forEach(found);
  if (await hasExternalCa(registry)) {
    found({ state: 'ok', what: 'authority', text: 'certificates come from an external CA' });
  } else {
    const authority = await registry.channel.unary(AdminService.getAuthority, {}, registry.deadlineMs);
    found(rotationFinding(authority));
    for (const finding of checkWebCertificate(authority.webCertificate, now)) found(finding);
  }
  const identities = await fetchIdentities(registry);
  const pending = await fetchDevices(registry, true).catch((error: unknown) => {
    if (isUnimplemented(error)) return [];
    throw error;
  });
  const returning = new Set(pending.map((device) => device.returning?.identity));
  const findings = identities.flatMap((record) => identityFinding(record, now, returning.has(record.identity)) ?? []);
  for (const finding of findings) found(finding);
  const healthy = identities.length - findings.length;
  if (healthy > 0) found({ state: 'ok', what: 'identities', text: `${healthy} of ${identities.length} are valid` });
  if (pending.length === 0) return;
  const subject = pending.length === 1 ? '1 machine is' : `${pending.length} machines are`;
  found({ state: 'warn', what: 'approvals', text: `${subject} ${WAITING}` });
  // A machine that forgets its key asks anew at every boot, so its latest request is the one that counts.
  for (const device of pending.toSorted((a, b) => Number(b.requestedAtMs - a.requestedAtMs)))
    found(approvalFinding(device, now));
}

function approvalFinding(device: admin.Device, now: number): Finding {
  const { id, leaf, agent, address, requestedAtMs, reflashed, returning } = device;
  const age = formatApproximateDuration(Math.max(0, now - Number(requestedAtMs)));
  const notes = describeNotes(device);
  const request = `${leaf || 'proxy'}/${agent} asked from ${address} ${age} ago${notes === '-' ? '' : ` (${notes})`}`;
  const risk =
    returning?.superseded?.nameConnected === true ? '; approval disconnects the machine that has this name' : '';
  const command = `xylem machines approve ${id}${reflashed ? ' --replace' : ''}`;
  const text = `${request}${risk}; if this is your machine, run: ${command}`;
  return { state: 'warn', what: 'approval', text: escapeUnprintable(text) };
}

function rotationFinding({ phase, behind }: admin.GetAuthorityResponse): Finding {
  const what = 'authority';
  if (behind.length > 0) {
    const names = behind.map(escapeUnprintable).join(', ');
    return {
      state: 'warn',
      what,
      text: `${escapeUnprintable(phase)}; identities that have not renewed yet: ${names}; see xylem ca status`,
    };
  }
  if (phase === 'steady') return { state: 'ok', what, text: 'one root certificate is trusted and in use' };
  const text = `a rotation is in phase ${escapeUnprintable(phase)}; continue with xylem ca rotate, or undo it with xylem ca rollback`;
  return { state: 'warn', what, text };
}

/** Returns a warning for a revoked, expired or overdue identity, or undefined for a healthy one. */
export function identityFinding(record: admin.IdentityRecord, now: number, isReturning = false): Finding | undefined {
  const { identity, state, detail, generation } = record;
  const warn = (text: string): Finding => ({ state: 'warn', what: escapeUnprintable(identity), text });
  const isUser = identity.startsWith('user/');
  const removal = `xylem identities rm ${escapeUnprintable(identity)}`;
  const revoked = detail === '' ? 'revoked' : `revoked: ${escapeUnprintable(detail)}`;
  if (state === 'revoked') return warn(isUser ? revoked : `${revoked}; to stop listing it: ${removal}`);
  const [from, to] = [Number(record.issuedAtMs), Number(record.notAfterMs)];
  if (now > to) {
    const expired = `its certificate expired ${formatApproximateDuration(now - to)} ago`;
    if (isReturning) return warn(`${expired}, and it is ${WAITING}`);
    const remedy = isUser
      ? 'the user must log in again'
      : `start the service, or if it was decommissioned, run: ${removal}`;
    return warn(`${expired}; ${remedy}`);
  }
  if (isUser || now <= from + (to - from) * OVERDUE_SHARE) return undefined;
  return warn(
    `its certificate (generation ${generation}) is overdue for renewal and expires in ${formatApproximateDuration(to - now)}; see the service's log`,
  );
}
