import { testChromiumHabits } from './chromium.ts';

testChromiumHabits('long');
