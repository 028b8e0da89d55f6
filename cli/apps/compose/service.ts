import type { Draft } from './draft.ts'
import type { Field } from './field.ts'

export interface Dependency {
  readonly service: string
  readonly condition: 'started' | 'healthy' | 'completed'
  readonly restart: boolean
  readonly required: boolean
}

export interface Image {
  readonly reference: string
  readonly pull: 'missing' | 'always' | 'never'
}

/** A service of the project while it is read. */
export interface Service {
  readonly name: string
  /** The service's name in its stack, which is a DNS label. */
  readonly label: string
  readonly field: Field
  readonly draft: Draft
  /** Why the service is not deployed, if it is not. */
  readonly leftOut: string | undefined
  readonly dependsOn: readonly Dependency[]
}

/** Calls `read` if the key is set, and puts what it returns at `path`. */
export function carry(
  { draft }: Service,
  field: Field | undefined,
  path: string,
  read: (field: Field) => unknown,
): void {
  field?.attempt(() => draft.set(path, read(field), field))
}

/** Like `carry`, for each item of a list. */
export function carryItems(
  { draft }: Service,
  field: Field | undefined,
  path: string,
  read: (item: Field) => unknown,
): void {
  for (const item of field?.items() ?? []) {
    const value = item.attempt(read)
    if (value !== undefined) draft.add(path, value, item)
  }
}
