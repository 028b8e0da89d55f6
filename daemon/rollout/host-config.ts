import type { LayerConfig, ProgramHost } from '../host/drivers/index.ts'
import type { ServicesConfig } from '../host/services/index.ts'

/** The settings in fleetd.yaml that concern this host's layers and apps. */
export interface HostConfig {
  readonly name: string
  readonly zone: string
  readonly dataDir: string
  readonly listen: readonly string[]
  readonly advertise: readonly string[]
  readonly interface?: readonly string[]
  readonly agentLayer?: boolean | undefined
  readonly releases?: boolean | undefined
  readonly releaseUsers?: ProgramHost['releaseUsers']
  /** A layer that is declared here overrides the run settings of a release. */
  readonly layers: Readonly<Record<string, LayerConfig>>
  readonly services: ServicesConfig
}
