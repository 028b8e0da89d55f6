import { testBadImages } from './bad-images.ts'

const reason = 'the boot loader fell back to the old system: the new system failed before fleetd started'

testBadImages([
  { fault: 'panic', reason, journal: 'the new system left no journal' },
  { fault: 'noFleetd', reason, journal: 'fleetd.service' },
])
