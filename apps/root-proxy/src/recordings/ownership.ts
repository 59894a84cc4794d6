/** A user who asks for their own recordings. The fields are those of `AuthenticatedUser`. */
export interface RecordingOwner {
  readonly user: string;
  readonly userId: string | undefined;
  readonly userCreatedAtMs: number;
}

interface OwnedRecording {
  readonly user: string;
  readonly userId?: string | undefined;
  readonly startedAtMs: number;
}

/** A recording belongs to a user ID. One that an earlier release made belongs to whoever held the name at that time. */
export function isOwnedBy(recording: OwnedRecording, { user, userId, userCreatedAtMs }: RecordingOwner): boolean {
  if (recording.userId !== undefined && userId !== undefined) return recording.userId === userId;
  return recording.user === user && recording.startedAtMs >= userCreatedAtMs;
}
