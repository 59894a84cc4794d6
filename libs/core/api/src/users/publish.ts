import * as z from 'zod';
import { sendSignedRequest, tryUntilSent } from '../joining/enrolment.ts';
import type { HttpProxyResolver } from '../joining/enrolment.ts';
import { readIdentityDirectory } from '@xylem/pki';

/** HTTP path for listing and changing published services. */
export const PUBLISH_PATH = '/v1/publish';

/** Returns the login ID used for connections to the service published at `at`. */
export function publicationLoginId(at: string): string {
  return `published ${at}`;
}

/** A request to publish a service, unpublish one, or only list them. It is signed as JSON. */
export const publishRequestSchema = z.union([
  /** `at` is `25565`, `5353/udp`, `demo.apps.example`, or empty for a free port. `to` is the target to publish. */
  z.strictObject({ at: z.string().max(100), to: z.string().max(200) }),
  z.strictObject({ remove: z.string().max(100) }),
  z.strictObject({}),
]);
export type PublishRequest = z.output<typeof publishRequestSchema>;

const line = z.string().regex(/^[\x20-\x7e]{0,300}$/);
const responseSchema = z.object({
  /** Public host name of the root cluster, or empty if none is configured. */
  root: line,
  /** Where the service was published. Empty for other requests. */
  at: line,
  /** The user's published services. Administrators get those of all users. */
  published: z.array(z.object({ at: line, to: line, user: line })),
});
export type PublishResponse = z.output<typeof responseSchema>;

/**
 * Sends a publish request, signed with the login in `directory`. Rejects with an EnrolmentError, or with a KeyFileError
 * if the user is not logged in.
 */
export async function sendPublishRequest(
  directory: string,
  request: PublishRequest,
  proxyFor: HttpProxyResolver = () => undefined,
): Promise<PublishResponse> {
  return sendSignedRequest(
    readIdentityDirectory(directory),
    PUBLISH_PATH,
    JSON.stringify(request),
    responseSchema,
    proxyFor,
    tryUntilSent,
  );
}
