import { encodeRecord } from './records.ts';
import type { TransactionStep } from './records.ts';
import { HTTP2_KEY, TRUST_KEY } from './store-keys.ts';
import type { TrustRecord } from './types.ts';

/** Returns the steps that store the first CA, and the defaults that an upgrade must not give to an existing deployment. */
export function planNewDeployment(trust: TrustRecord): readonly Extract<TransactionStep, { type: 'put' }>[] {
  return [
    { type: 'put', key: TRUST_KEY, value: encodeRecord(trust), lease: 0n },
    { type: 'put', key: HTTP2_KEY, value: JSON.stringify({ isEnabled: true }), lease: 0n },
  ];
}
