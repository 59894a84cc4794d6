import { parseJson } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import type { HeaderField } from '@xylem/http-proxy';
import type { WebApp } from '@xylem/policy';
import * as z from 'zod';

const claimsSchema = z
  .object({ user_id: z.string(), email: z.string(), groups: z.array(z.string()), groups_omitted: z.int() })
  .partial()
  .catch({});

const claimsByAssertion = new BoundedMap<string, z.output<typeof claimsSchema>>(256);

/**
 * Returns the headers that tell an app who is signed in: the registry's assertion and, if the app may have them, plain
 * headers that repeat its claims.
 */
export function listIdentityHeaders(
  user: string,
  assertion: string,
  app: Pick<WebApp, 'plainIdentityHeaders'>,
): readonly HeaderField[] {
  if (app.plainIdentityHeaders !== true) return [['Xylem-Assertion', assertion]];
  const claims =
    claimsByAssertion.get(assertion) ??
    claimsSchema.parse(parseJson(Buffer.from(assertion.split('.')[1] ?? '', 'base64url').toString()));
  claimsByAssertion.set(assertion, claims);
  const values = {
    'Xylem-User': user,
    'Xylem-Assertion': assertion,
    'Xylem-User-Id': claims.user_id,
    'Xylem-Email': claims.email,
    'Xylem-Groups': claims.groups?.map((group) => group.replaceAll(/[%,]/g, encodeURIComponent)).join(','),
    'Xylem-Groups-Omitted': claims.groups_omitted?.toString(),
  };
  return Object.entries(values).flatMap(([name, value]): HeaderField[] => (value === undefined ? [] : [[name, value]]));
}
