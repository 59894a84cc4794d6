import { testManualPart } from './run-page.ts';

testManualPart(4);
