import { testBadImages } from './bad-images.ts'

const reason = 'the boot loader fell back to the old system: the new system failed before fleetd started'

testBadImages([
  { fault: 'panic', reason, journal: 'the journal has no entries from the new system' },
  { fault: 'noFleetd', reason, journal: 'fleetd.service' },
])
