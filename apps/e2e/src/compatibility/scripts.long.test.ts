import { testScripts } from './scripts.ts';

testScripts('long');
