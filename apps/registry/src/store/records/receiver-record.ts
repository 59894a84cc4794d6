import { AUTHORITY_PREFIX } from '@xylem/pki';
import * as z from 'zod';
import { WEBHOOK_FORMATS } from '../../config/notification-settings.ts';
import { jsonDecoder } from '../collection.ts';

export const RECEIVERS_PREFIX = `${AUTHORITY_PREFIX}receivers/`;
/**
 * Key prefix of the problems announced to each receiver. It is not mirrored, because only the sending registry reads
 * it.
 */
export const ANNOUNCED_PREFIX = '/xylem/authority/notifications/announced/';
/** Key prefix of the unsent notifications about access requests. It is not mirrored either. */
export const OUTBOX_PREFIX = '/xylem/authority/notifications/outbox/';

const receiver = z.looseObject({
  name: z.string(),
  url: z.string().refine((url) => URL.canParse(url)),
  secret: z.string(),
  format: z.enum(WEBHOOK_FORMATS),
  /** `problems`, `requests`, or empty for both. */
  only: z.string(),
  createdBy: z.string(),
  createdAtMs: z.int(),
  /** Why the latest message was not delivered, or empty. */
  failure: z.string(),
});

export type ReceiverRecord = z.output<typeof receiver>;

export const decodeReceiver = jsonDecoder(receiver);
