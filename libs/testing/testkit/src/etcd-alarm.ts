import { etcdctl } from './etcd.ts';
import type { EtcdProcess } from './etcd.ts';

/** Raises etcd's NOSPACE alarm, as a member does when it exceeds its quota. etcdctl can only list and disarm alarms. */
export async function raiseNoSpaceAlarm({ endpoint }: EtcdProcess): Promise<void> {
  const { stdout } = await etcdctl(endpoint, ['member', 'list']);
  const memberID = BigInt(`0x${stdout.split(',', 1)[0]}`).toString();
  const body = JSON.stringify({ action: 'ACTIVATE', memberID, alarm: 'NOSPACE' });
  const response = await fetch(`${endpoint}/v3/maintenance/alarm`, { method: 'POST', body });
  if (!response.ok) throw new Error(`etcd did not raise the alarm: ${await response.text()}`);
}
