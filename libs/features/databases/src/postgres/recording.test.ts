import { describe } from 'node:test';
import { testRecording } from './testing/recording-cases.ts';

describe("recording against the system's PostgreSQL", () => testRecording(undefined, 600));
