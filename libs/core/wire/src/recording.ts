export * as recording from './gen/xylem/recording/v1/recording.ts';
export {
  RecordingPeerServiceService as RecordingPeerService,
  RecordingServiceService as RecordingService,
} from './gen/xylem/recording/v1/recording.ts';
