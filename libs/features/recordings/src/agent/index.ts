/** Makes the recordings of the sessions that end in the agent, and delivers them to root proxies. Load it on demand. */
export { AgentRecordings } from './recordings.ts';
export type { AgentRecordingsDeps, RelayRefusal } from './recordings.ts';
export { RecordingUplink } from './uplink.ts';
