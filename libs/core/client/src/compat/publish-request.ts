import { EnrolmentError } from '@xylem/api';

/** A registry up to 0.4 rejects a publish request with `key` as malformed, without a code that says why. */
export function isKeyFieldUnknown(error: unknown): boolean {
  return (
    error instanceof EnrolmentError &&
    error.code === 'invalid' &&
    /\bthe body\b/.test(error.message) &&
    !error.message.includes('"key"')
  );
}
