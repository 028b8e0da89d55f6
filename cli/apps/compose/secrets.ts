// Assigns a secret name to each credential. All apps in a group share one set of secrets, so different values need
// different names.
import { secretName } from '../../../protocol/index.ts'
import { type Credential, type Credentials, isMarker } from './credentials.ts'
import type { Service } from './service.ts'

/** Matches variables that hold a name, such as DB_USER. Their values stay public, even if a password is identical. */
const NAME_VARIABLE = /(USER|NAME|DB|DATABASE)$/i

export class Secrets {
  readonly byName = new Map<string, Credential>()

  constructor(
    private readonly credentials: Credentials,
    private readonly services: readonly Service[],
  ) {
    this.#markCopies()
    // First name the credentials that make up a variable's entire value. Each such secret takes its variable's name.
    for (const { env } of services)
      for (const [name, { text }] of env)
        if (isMarker(text) && secretName.safeParse(name).success && !this.byName.has(name))
          this.byName.set(name, credentials.of(text))
  }

  /**
   * Whether the secret `name` holds the variable's entire value. If so, the variable only needs to be listed in
   * `run.secrets`.
   */
  provides(name: string, text: string): boolean {
    return isMarker(text) && this.byName.get(name)?.value === this.credentials.of(text).value
  }

  /** Finds or assigns the secret name for a credential, avoiding clashes with the service's other variables. */
  nameOf(service: Service, marker: string): string {
    const credential = this.credentials.of(marker)
    const fits = (name: string): boolean => {
      const own = service.env.get(name)
      return this.provides(name, marker) && (own === undefined || this.provides(name, own.text))
    }
    const known = [credential.name, ...service.env.keys(), ...this.byName.keys()].find(fits)
    if (known !== undefined) return known
    const isFree = (name: string): boolean => !this.byName.has(name) && !this.services.some(({ env }) => env.has(name))
    const prefixed = `${service.label.toUpperCase().replaceAll('-', '_').replace(/^\d/, '_$&')}_${credential.name}`
    let name = isFree(credential.name) ? credential.name : prefixed
    for (let count = 2; !isFree(name); count++) name = `${prefixed}_${count}`
    this.byName.set(name, credential)
    return name
  }

  #markCopies(): void {
    const variables = this.services.flatMap(({ env }) => [...env])
    const ordinary = new Set(variables.filter(([name]) => NAME_VARIABLE.test(name)).map(([, { text }]) => text))
    for (const { env, command, check } of this.services)
      for (const setting of [...env.values(), command, check])
        if (setting !== undefined) setting.text = this.credentials.markCopies(setting.text, ordinary)
  }
}
