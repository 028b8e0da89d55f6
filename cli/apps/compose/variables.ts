// The variables that a Compose file can use: the shell's, those of env files, and the stack's stored secrets.
import { FleetError } from '../../../protocol/errors.ts'
import { HOST_VARIABLES } from '../../../protocol/settings/variables.ts'
import { holdsCredential, isCredential, isCredentialName, isHarmless } from './credentials.ts'
import { entriesOf } from './env-file.ts'
import { interpolate } from './interpolate.ts'
import { secretPart } from './names.ts'
import type { Hidden, Values } from './values.ts'

export interface Text {
  /** The text, with a marker for each value that must stay out of releases. */
  readonly value: string
  /** The variables in it that have no value. `demand` is the message of `${NAME:?message}`. */
  readonly unset?: readonly { readonly name: string; readonly demand: string | undefined }[]
}

export interface Variable extends Hidden {
  readonly name: string
  /** True if the value may be written into a release. */
  readonly isPublic: boolean
  readonly unset?: Text['unset']
}

export interface Sources {
  readonly values: Values
  readonly shell: NodeJS.ProcessEnv
  /** The names of the stack's secrets. */
  readonly stored: ReadonlySet<string>
  /** Whether a credential with no value becomes a secret that the user sets later. */
  readonly defersCredentials: boolean
}

export interface EnvFile {
  readonly path: string
  readonly text: string
  readonly origin: 'dotenv' | 'env_file'
  /** What the names of its secrets begin with. */
  readonly prefix: string
  readonly isRaw?: boolean
}

/** The name of a secret that holds a part of a variable, which a command splits into several arguments. */
export const partName = (name: string, count: number): string => `${name.slice(0, 120)}__${count}`

const plainName = (name: string): string => (/^[A-Za-z_]\w{0,127}$/.test(name) ? name : secretPart(name))

const variableOf = (key: string, given: Pick<Variable, 'name' | 'value' | 'origin' | 'place' | 'unset'>): Variable => ({
  ...given,
  isCredential: holdsCredential(key, given.value),
  isPublic: given.value !== undefined && isHarmless(key, given.value),
})

export class Variables {
  readonly #fromShell = new Map<string, Variable>()

  constructor(
    readonly sources: Sources,
    private readonly defined: ReadonlyMap<string, Variable> = new Map(),
  ) {}

  /** Returns a copy with the variables in `more` added. Existing variables take precedence. */
  with(more: ReadonlyMap<string, Variable>): Variables {
    this.sources.values.spend(8 * (more.size + this.defined.size), [...more.values()][0]?.place ?? '')
    return new Variables(this.sources, new Map([...more, ...this.defined]))
  }

  /** Returns a variable of the shell or of an env file. */
  given(key: string): Variable | undefined {
    const value = Object.hasOwn(this.sources.shell, key) ? this.sources.shell[key] : undefined
    if (value === undefined) return this.defined.get(key)
    if (!this.#fromShell.has(key))
      this.#fromShell.set(key, variableOf(key, { name: plainName(key), value, origin: 'shell', place: 'the shell' }))
    return this.#fromShell.get(key)
  }

  get(key: string): Variable | undefined {
    return this.given(key) ?? this.#stored(key, plainName(key))
  }

  /** Returns the text for a variable that a list names without a value, or undefined if it stays unset. */
  inherit(key: string, place: string): Text | undefined {
    const variable = this.get(key) ?? this.#deferred(key, place, false)
    return variable && this.textOf(variable, place)
  }

  textOf(variable: Variable, place: string): Text {
    const { values } = this.sources
    values.spend(32 + (variable.value?.length ?? 0), place)
    return { value: variable.isPublic ? variable.value! : values.mark(variable), unset: variable.unset ?? [] }
  }

  expand(template: string, place: string, more?: (key: string) => Variable | undefined): Text {
    const { values } = this.sources
    if (template.includes('\0')) throw new FleetError('bad-input', `${place}: the value has a NUL character; remove it`)
    if (!template.includes('$')) return { value: template }
    const unset = new Map<string, NonNullable<Text['unset']>[number]>()
    const use = (variable: Variable | undefined): string | undefined => {
      for (const each of variable?.unset?.slice(0, 8) ?? []) unset.set(each.name, each)
      return variable && this.textOf(variable, place).value
    }
    const value = interpolate(template, {
      place,
      lookUp: key => use(this.given(key) ?? more?.(key) ?? this.get(key)),
      fallback: (key, text) => (isCredential(key, values.reveal(text)) ? values.hide(text, place) : text),
      unset: (name, demand) => {
        values.spend(32, place)
        if (HOST_VARIABLES.some(each => each === name)) return `\${${name}}`
        const deferred = use(this.#deferred(name, place, demand !== undefined))
        if (deferred === undefined && unset.get(name)?.demand === undefined) unset.set(name, { name, demand })
        return deferred ?? ''
      },
    })
    return { value, unset: [...unset.values()] }
  }

  /**
   * Reads an env file into `found`. A value may refer to this object's variables, then to `own`, then to earlier lines.
   */
  read(file: EnvFile, found: Map<string, Variable>, own?: (key: string) => Variable | undefined): void {
    const { values } = this.sources
    values.spend(file.text.length, `${file.path}:1`)
    for (const { name: key, template, place } of entriesOf(file.path, file.text, file.isRaw)) {
      values.spend(128, place)
      const name = file.prefix === '' ? plainName(key) : file.prefix + secretPart(key)
      if (template === undefined) {
        const inherited = this.given(key) ?? this.#stored(key, name) ?? this.get(key)
        if (inherited !== undefined) found.set(key, inherited)
        continue
      }
      const { value: text, unset } = this.expand(template, place, each => own?.(each) ?? found.get(each))
      const parts = values.in(text)
      const value = parts.some(part => part.value === undefined) ? undefined : values.reveal(text)
      // Searching a value for credentials costs more than copying it.
      values.spend(2 * (value?.length ?? 0), place)
      const variable = variableOf(key, { name, value, origin: file.origin, place, unset })
      const isPath = value !== undefined && /^[./~]/.test(value)
      const inherits = !isPath && parts.some(part => part.isCredential)
      found.set(key, inherits ? { ...variable, isCredential: true } : variable)
    }
  }

  #stored(key: string, name: string): Variable | undefined {
    const { stored } = this.sources
    if (!stored.has(name) && !stored.has(partName(name, 1))) return undefined
    return variableOf(key, { name, value: undefined, origin: 'dotenv', place: "the stack's secrets" })
  }

  #deferred(key: string, place: string, isDemanded: boolean): Variable | undefined {
    if (!this.sources.defersCredentials || !(isDemanded || isCredentialName(key))) return undefined
    return variableOf(key, { name: plainName(key), value: undefined, origin: 'shell', place })
  }
}
