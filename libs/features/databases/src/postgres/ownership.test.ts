import { testOwnership } from './testing/ownership-cases.ts';

testOwnership(undefined);
