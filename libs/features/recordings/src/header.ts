import * as z from 'zod';
import { RECORDING_ID } from './id.ts';

export const headerSchema = z.object({
  id: z.string().regex(RECORDING_ID),
  user: z.string(),
  /** The account on the node. */
  login: z.string(),
  /** Such as `web.berlin:22`. */
  address: z.string(),
  startedAtMs: z.number(),
});

/** Identifies the recorded session. It is signed as part of the first segment, and never encrypted. */
export type RecordingHeader = Readonly<z.output<typeof headerSchema>>;
