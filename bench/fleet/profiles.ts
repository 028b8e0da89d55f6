// Replaces membership/profiles.ts with longer timeouts for the fleet benchmark. Each daemon gets 1/50 of a core, so
// garbage collection pauses it for seconds. With the real timeouts, daemons would keep suspecting each other.
import { type Profile, PROFILES as REAL, wan } from '../../membership/profiles.ts'

export { lan, local, type Profile, wan } from '../../membership/profiles.ts'

const patient = (): Profile => ({
  ...wan(),
  probeInterval: 30_000,
  probeTimeout: 20_000,
  tcpProbeTimeout: 20_000,
  unreachableGrace: 30_000,
  refusedGrace: 30_000,
  syncInterval: 120_000,
})

export const PROFILES = { ...REAL, wan: patient }
