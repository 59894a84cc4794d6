import { formatApproximateDuration } from '@xylem/status/format';
import { AdminService, admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { useAction } from '../ui/action.ts';
import type { Action } from '../ui/action.ts';
import { ConfirmButton } from '../ui/confirm.tsx';
import type { Confirmation } from '../ui/confirm.tsx';
import { Problem } from '../ui/problem.tsx';
import { useQuery } from '../ui/query.tsx';
import { session } from '../session.ts';
import { formatMachineName } from '../sites/sites.ts';
import { fetchWaitingDevices } from './lists.ts';
import './pending-devices.css';

/** Limits the rendered rows to keep the list responsive. */
const MAX_ROWS = 100;

/** Lists the devices that wait for a decision, whether new or returning. Renders nothing if there are none. */
export function PendingDevices() {
  const [pending, approval] = [useQuery([], fetchWaitingDevices), useAction()];
  const devices = pending.value.value ?? [];
  const problem = <Problem of={approval.error ?? pending.error.value} />;
  if (devices.length === 0) return problem;
  return (
    <section class="card waiting-devices">
      <header>
        <h2>Devices waiting for approval</h2>
      </header>
      {problem}
      <ul class="pending-devices">
        {devices.slice(0, MAX_ROWS).map((device) => (
          <PendingDevice key={device.id} device={device} approval={approval} />
        ))}
      </ul>
      {devices.length > MAX_ROWS && (
        <p class="more">{devices.length - MAX_ROWS} more. To list them all, run xylem machines ls --pending.</p>
      )}
    </section>
  );
}

function PendingDevice({ device, approval }: { readonly device: admin.Device; readonly approval: Action }) {
  const { id, leaf, agent, shared, address, reflashed, nameTaken, requestedAtMs, returning } = device;
  const { DEVICE_DECISION_APPROVE, DEVICE_DECISION_DENY, DEVICE_DECISION_REPLACE } = admin.DeviceDecision;
  const decide = async (decision: admin.DeviceDecision): Promise<void> => {
    // The registry lets an approval overrule a denial, which this row may be too old to show.
    if (decision !== DEVICE_DECISION_DENY && !(await fetchWaitingDevices()).some((each) => each.id === id))
      throw new Error(`Device ${id} is no longer waiting. Someone else may have approved or denied it.`);
    await call(AdminService.decideDevice, { id, decision });
  };
  const isProxy = leaf === '';
  const name = isProxy ? `root proxy ${agent}` : shared || returning !== undefined ? formatMachineName(device) : leaf;
  const away = returning && formatApproximateDuration(Number(returning.awayMs));
  const conflict = nameTaken ? ` (${reflashed ? 're-flashed' : 'name taken'})` : '';
  const note = away === undefined ? conflict : ` (returning after ${away})`;
  const age = formatApproximateDuration(Math.max(0, Date.now() - Number(requestedAtMs)));
  const replacement: Confirmation = {
    title: `Replace ${name} with device ${id}?`,
    verb: 'Replace',
    warning: 'A device reports its own name and hardware. Check that this is the machine that you expect.',
    consequences: [
      `The machine currently named ${name} is revoked. This device takes over that machine’s labels and connections.`,
    ],
  };
  const denial: Confirmation = {
    title: `Deny device ${id}?`,
    verb: 'Deny',
    consequences: [
      returning === undefined
        ? 'The device is refused and stops trying to join. Its token stays valid for other devices.'
        : `The machine is refused, and ${name} cannot return unattended. The name stays listed until you remove it.`,
    ],
  };
  return (
    <li>
      <b>{name}</b>
      <span>
        {id}
        <span class="dim">{`${note}, from ${address}, ${age} ago`}</span>
        {returning?.keyCopied && <span class="bad"> Another machine may have a copy of its key.</span>}
        {returning?.superseded && <span> It has an earlier key, so its disk was rolled back or copied.</span>}
        {returning?.superseded?.unverified && <span class="bad"> That key may be another machine's.</span>}
        {returning?.superseded?.nameConnected && <span class="bad"> Approval disconnects the current {name}.</span>}
        {isProxy && <span class="dim">. To approve it, run xylem machines approve on a registry.</span>}
      </span>
      {session.value?.isAdmin && !isProxy && (
        <span class="decision">
          {nameTaken && (
            <ConfirmButton confirmation={replacement} name={id} act={() => decide(DEVICE_DECISION_REPLACE)} />
          )}
          <button
            type="button"
            aria-label={`${nameTaken ? 'Approve as new' : 'Approve'}: ${id}`}
            aria-disabled={approval.isBusy}
            onClick={() => approval.run(() => decide(DEVICE_DECISION_APPROVE))}
          >
            {nameTaken ? 'Approve as new' : 'Approve'}
          </button>
          <ConfirmButton confirmation={denial} name={id} act={() => decide(DEVICE_DECISION_DENY)} />
        </span>
      )}
    </li>
  );
}
