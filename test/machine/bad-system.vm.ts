import { testBadImages } from './bad-images.ts'

testBadImages([
  { fault: 'noNetwork', reason: 'the host reconnected once it was back on the old system', journal: 'layer os' },
  { fault: 'brokenApp', reason: 'probe was healthy before the system update, but is not now', journal: 'layer os' },
])
