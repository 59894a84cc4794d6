/**
 * A recording's ID encodes its start time and the kind of signer. A verifier that has the ID, for example from the
 * audit log, can therefore detect that signatures were stripped or replaced.
 */

export const RECORDING_ID = /^\d{8}T\d{6}-[a-z0-9]{8}$/;

/** The kind of signer that an ID encodes. `nobody` is used for the IDs of part files and of unsigned recordings. */
export type RecordingSigner = 'agent' | 'proxy' | 'nobody';

/** The character at MARK_INDEX of an ID identifies the signer. IDs of unsigned files have a hexadecimal digit there. */
const MARKS = { agent: 's', proxy: 'p' } as const;
const MARK_INDEX = 16;
const RANDOM_CHARACTERS = 8;

/** Creates an ID that starts with the UTC time, so that IDs sort chronologically. */
export function createRecordingId(nowMs: number, signer: RecordingSigner = 'agent'): string {
  const time = new Date(nowMs).toISOString().replace(/[-:]|\..*/g, '');
  const radix = signer === 'nobody' ? 16 : 32;
  const digits = Array.from(crypto.getRandomValues(new Uint8Array(RANDOM_CHARACTERS)), (byte) =>
    (byte % radix).toString(radix),
  ).join('');
  return `${time}-${signer === 'nobody' ? digits : MARKS[signer] + digits.slice(1)}`;
}

export function signerOfId(id: string): RecordingSigner {
  return id[MARK_INDEX] === MARKS.agent ? 'agent' : id[MARK_INDEX] === MARKS.proxy ? 'proxy' : 'nobody';
}

/**
 * Returns the ID's timestamp in Unix milliseconds, with a resolution of one second, or NaN if the timestamp is invalid.
 */
export function timeOfId(id: string): number {
  return Date.parse(id.replace(/^(....)(..)(..)T(..)(..)(..)-.*/, '$1-$2-$3T$4:$5:$6Z'));
}
