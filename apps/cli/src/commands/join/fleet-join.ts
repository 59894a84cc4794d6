import { EnrolmentError, joinFleet, readHardwareHashes, renewIdentity } from '@xylem/api';
import { isClonedDevice, readDeviceFile } from '@xylem/pki';
import type { EnrolmentAddress, JoinToken, StoredIdentity } from '@xylem/pki';

export interface FleetDeviceJoin {
  readonly directory: string;
  readonly addresses: readonly EnrolmentAddress[];
  readonly domain: string;
  readonly token: JoinToken;
  readonly name: string;
}

/** How long to retry while no registry answers. A device often boots before its network is ready. */
const RETRY_TIMEOUT_MS = 5 * 60_000;

/**
 * Joins with a fleet token for `xylem join`, and waits for approval if the token requires it. A machine that has
 * already joined keeps its identity, so provisioning tools can repeat the command without consuming one of the token's
 * uses.
 */
export async function joinAsFleetDevice(join: FleetDeviceJoin, note: (text: string) => void): Promise<StoredIdentity> {
  const { primary, secondary } = readHardwareHashes();
  const device = readDeviceFile(join.directory);
  if (device !== undefined && isClonedDevice(device, primary, secondary)) {
    note(`${device.identity} joined on other hardware, so this machine joins as a new device\n`);
  } else if (device !== undefined) {
    try {
      const renewed = await renewIdentity(join.directory, join.addresses);
      note('this machine has already joined, so it keeps its identity\n');
      return renewed;
    } catch (error) {
      if (!(error instanceof EnrolmentError) || !error.final) throw error;
    }
  }
  let [deadline, lastText] = [performance.now() + RETRY_TIMEOUT_MS, ''];
  const onRetry = (error: EnrolmentError): void => {
    const isPending = error.code === 'approval-pending';
    if (isPending) deadline = performance.now() + RETRY_TIMEOUT_MS;
    if (performance.now() > deadline) throw error;
    const text = [error.message, error.remedy, isPending ? '' : 'retrying'].filter(Boolean).join('; ');
    if (text !== lastText) note(`${text}\n`);
    lastText = text;
  };
  return joinFleet({ ...join, hardware: primary, secondaryHardware: secondary, onRetry });
}
