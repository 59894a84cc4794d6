import * as z from 'zod';
import { askAs } from '../joining/enrolment.ts';
import type { ProxyFor } from '../joining/enrolment.ts';
import { readIdentityFolder } from '../credentials/identity-folder.ts';

/** Where users say what they publish. */
export const PUBLISH_PATH = '/v1/publish';

/** Names the login of those who come there, as an access token names its own. */
export function publishedLogin(at: string): string {
  return `published ${at}`;
}

/** What a user wants: nothing but the list, or one change before it. Signed as JSON. */
export const publishWish = z.union([
  /** `at`: `25565`, `5353/udp` or `demo.apps.example`; empty for a free port. `to`: `game.berlin:25565`. */
  z.strictObject({ at: z.string().max(100), to: z.string().max(200) }),
  z.strictObject({ remove: z.string().max(100) }),
  z.strictObject({}),
]);
export type PublishWish = z.output<typeof publishWish>;

const line = z.string().regex(/^[\x20-\x7e]{0,300}$/);
const answer = z.object({
  /** Host name of the root cluster; empty where no registry was told. */
  root: line,
  /** Where it is published now; empty unless that was asked for. */
  at: line,
  /** The user's own; all of them for administrators. */
  published: z.array(z.object({ at: line, to: line, user: line })),
});
export type PublishAnswer = z.output<typeof answer>;

/** Asks a registry, in the name of the login in this folder. Rejects with an EnrolmentError, or a KeyFileError when there is no login. */
export async function askToPublish(
  directory: string,
  wish: PublishWish,
  proxyFor: ProxyFor = () => undefined,
): Promise<PublishAnswer> {
  return askAs(readIdentityFolder(directory), PUBLISH_PATH, JSON.stringify(wish), answer, proxyFor);
}
