import * as z from 'zod';
import { formatPort } from '@xylem/base';
import type { Target } from '@xylem/base';
import { readIdentityDirectory } from '@xylem/pki';
import { EnrolmentError } from '../joining/enrolment-error.ts';
import { sendSignedRequest } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';

/** HTTP path at which a client learns whether the policy requires a sealed lane to a target. */
export const SEALING_PATH = '/v1/sealing';

const responseSchema = z.object({ rule: z.string().regex(/^[\w.-]{0,63}$/) });

/**
 * Asks a registry for the rule that requires a sealed lane to the target, and returns an empty string if there is none.
 * The TLS session ends at the registry, so a root proxy can block the answer but not forge it. Rejects with an
 * EnrolmentError or a KeyFileError.
 */
export async function fetchSealRule(directory: string, target: Target, proxyFor: HttpProxyResolver): Promise<string> {
  const request = `${target.node}.${target.leaf}${target.port === 0 ? '' : `:${formatPort(target.port)}`}`;
  try {
    const identity = readIdentityDirectory(directory);
    return (await sendSignedRequest(identity, SEALING_PATH, request, responseSchema, proxyFor)).rule;
  } catch (error) {
    // A registry without this route predates seal rules.
    if (error instanceof EnrolmentError && error.code === 'unknown') return '';
    throw error;
  }
}
