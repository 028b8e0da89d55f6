import type { ImageFacts } from '../dockerfile.ts'
import type { Field } from './field.ts'
import type { Software } from './software.ts'

/** Text that can hold credentials, as markers, and the names of other services. */
export interface Setting {
  text: string
  readonly field: Field
}

/** Its text is a script for the shell, or words joined by `WORD_BREAK`. */
export interface Command extends Setting {
  readonly kind: 'script' | 'arguments' | 'entrypoint'
}

export interface Port {
  readonly address?: string | undefined
  /** A number or a range. Undefined if the engine chooses. */
  readonly published?: string | undefined
  readonly target: string
  readonly protocol?: string | undefined
}

export interface Image {
  /** The `source` or `build` of the deploy file. */
  readonly origin: { source: string } | { build: Record<string, unknown> }
  readonly facts: ImageFacts
  readonly software: Software | undefined
}

/** A service on its way to a deploy file. */
export interface Service {
  readonly name: string
  /** Its name as an app and in DNS. */
  readonly label: string
  readonly field: Field
  readonly image: Image
  readonly env: Map<string, Setting>
  readonly command: Command | undefined
  readonly check: Command | undefined
  readonly checkTiming: Record<string, unknown>
  /** Whether the image's own HEALTHCHECK is turned off, with or without another in its place. */
  readonly replacesImageCheck: boolean
  readonly ports: Port[]
  /** The container ports that it is known to listen on, the likeliest first. */
  readonly listens: readonly number[]
  /** The host port under which other services find it. */
  servicePort?: number | undefined
  readonly dependsOn: ReadonlyMap<string, Field>
  /** The services whose addresses it has. */
  readonly uses: Set<Service>
  /** The settings that concern no other service. */
  readonly run: Record<string, unknown>
  readonly placement: Record<string, unknown> | undefined
  readonly deadline: string | undefined
  /** Why it is not among the services to deploy. */
  leftOut?: string | undefined
}
