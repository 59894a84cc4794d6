import { timeOfId } from '../../index.ts';

/** A user who asks for their own recordings. The fields are those of `AuthenticatedUser`. */
export interface RecordingOwner {
  readonly user: string;
  readonly userId: string | undefined;
  readonly userCreatedAtMs: number;
}

interface OwnedRecording {
  readonly user: string;
  readonly userId?: string | undefined;
  readonly partOf?: string | undefined;
  readonly startedAtMs: number;
}

/** A recording belongs to a user ID. One that an agent or an earlier release made belongs to whoever held the name at that time. */
export function isOwnedBy(recording: OwnedRecording, { user, userId, userCreatedAtMs }: RecordingOwner): boolean {
  if (recording.userId !== undefined && userId !== undefined) return recording.userId === userId;
  if (recording.user !== user || userCreatedAtMs === 0) return recording.user === user;
  // A part may arrive long after its session started. The time of an ID is rounded down to a second.
  const sessionAtMs = recording.partOf === undefined ? Infinity : timeOfId(recording.partOf) + 999;
  return Math.min(recording.startedAtMs, sessionAtMs) >= userCreatedAtMs;
}
