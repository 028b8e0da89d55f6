// Replaces the markers in a service's settings with references to secrets, and collects the secrets' values.
import { LIMITS } from '../../../protocol/limits.ts'
import { HOST_VARIABLES } from '../../../protocol/settings/variables.ts'
import { looksRandom } from './credentials.ts'
import type { Path } from './draft.ts'
import { secretPart, secretPrefix, secretWithHash } from './names.ts'
import type { Project } from './project.ts'
import type { Service } from './service.ts'
import { type Hidden, hasMarker, isMarker, piecesOf } from './values.ts'

/** The settings in which `interpolate: true` gives a dollar sign a meaning. */
const INTERPOLATED =
  /^run\.(env|labels|ports|volumes)\.|(^preDeploy|\.command|\.entrypoint|\.exec)\.\d+$|^run\.files\.\d+\.content$|\.checks\.\d+\.(http|tcp)$/s
const TAKES_SECRETS = /^run\.(env|labels)\.|^run\.(command|entrypoint|checks\.\d+\.exec)\b|^run\.files\.\d+\.content$/
/** Matches a dollar sign that does not start a variable of the host. */
const DOLLAR = new RegExp(`\\$(?!\\{(${HOST_VARIABLES.join('|')}|FLEET_TAG_\\w+)\\})`, 'g')
const MAX_COPIED = 256
/** Matches variables that hold a name, such as DB_USER. */
const NAME_VARIABLE = /(USER|NAME|DB|DATABASE)$/i

export class Secrets {
  readonly byName = new Map<string, Hidden>()
  /** The credentials that no ordinary word could be taken for, so that they can be found wherever they are repeated. */
  readonly #distinct: readonly string[]

  constructor(
    private readonly project: Project,
    services: readonly Service[],
  ) {
    const { values } = project.root
    const texts = services.flatMap(({ draft }) => draft.texts())
    const names = new Set(
      texts.filter(([path]) => NAME_VARIABLE.test(String(path.at(-1)))).map(([, text]) => values.reveal(text)),
    )
    const credentials = texts
      .flatMap(([, text]) => values.in(text))
      .flatMap(each => (each.isCredential ? (each.value ?? []) : []))
    this.#distinct = [...new Set(credentials)]
      .filter(value => value.length >= 8 && !/^[a-z]{1,11}$/.test(value) && !names.has(value))
      .slice(0, MAX_COPIED)
  }

  resolve(service: Service): void {
    const { draft } = service
    const texts = draft.texts().map(([path, text]) => [path, this.#hideCopies(service, path, text)] as const)
    const needsTemplates = texts.some(([path, text]) => hasMarker(text) && path.at(-1) !== 'secret')
    const used = new Map<string, boolean>()
    const counts = new Map<string, number>()
    for (const [path, text] of texts) {
      const isEscaped = needsTemplates && INTERPOLATED.test(path.join('.'))
      const pieces = piecesOf(text).map(piece => {
        if (!isMarker(piece)) return isEscaped ? piece.replaceAll(DOLLAR, '$$$$') : piece
        const hidden = this.project.root.values.of(piece)
        const name = this.#register(hidden, hidden.name ?? literalName(service, path, counts), service, path)
        used.set(name, used.get(name) || hidden.isCredential || looksRandom(hidden.value ?? ''))
        return path[1] === 'files' && path.at(-1) === 'secret' ? name : `\${secret:${name}}`
      })
      draft.set(path, pieces.join(''), draft.fieldAt(path))
    }
    // Without `interpolate: false`, `deploy` would warn that a literal dollar sign looks like a variable.
    if (needsTemplates || texts.some(([, text]) => text.match(DOLLAR))) draft.set('interpolate', needsTemplates)
    for (const [name, isCredential] of [...used].sort())
      if (!isCredential) draft.add('run.unredacted', name, service.field)
  }

  #hideCopies({ draft }: Service, path: Path, text: string): string {
    if (!TAKES_SECRETS.test(path.join('.'))) return text
    const { values, node } = draft.fieldAt(path)
    return this.#distinct.reduce((marked, value) => {
      if (!marked.includes(value)) return marked
      values.spend(marked.length, node.place)
      const around = marked.split(value)
      return around.reduce((before, after, at) => {
        const isWhole = /(^|[^A-Za-z0-9]|(^|\s)-p)$/.test(around[at - 1]!.slice(-3)) && !/^[A-Za-z0-9]/.test(after)
        return before + (isWhole ? values.hide(value, node.place) : value) + after
      })
    }, text)
  }

  #register(hidden: Hidden, wanted: string, { draft }: Service, path: Path): string {
    const { stored, defersCredentials } = this.project.variables.sources
    const known = this.byName.get(wanted)
    const isTaken = known !== undefined && known.value !== hidden.value
    const name = isTaken
      ? secretWithHash(wanted, `${hidden.place.replace(/:\d+$/, '').split('/').at(-1)} ${path.join('.')}`)
      : wanted
    const field = draft.fieldAt(path)
    if (hidden.value === undefined && !stored.has(name) && !defersCredentials)
      field.refuse(
        `the value at ${hidden.place} depends on a stored secret, which cannot be read back; set that variable in .env or the shell`,
      )
    if (Buffer.byteLength(hidden.value ?? '') > LIMITS.secretValue)
      field.refuse(`the value from ${hidden.place} travels as a secret, which holds at most 64 KiB; mount it as a file`)
    if (!this.byName.has(name)) this.byName.set(name, hidden)
    return name
  }
}

/** Names a credential that is written in the Compose file after its service and its key, as in DB__POSTGRES_PASSWORD. */
function literalName({ label, draft }: Service, path: Path, counts: Map<string, number>): string {
  const [, section = '', key] = path.map(String)
  const part =
    section === 'env' || section === 'labels'
      ? secretPart(key!)
      : secretPrefix(
          section === 'files'
            ? String(draft.get(['run', 'files', key!, 'target']))
            : path[0] === 'run'
              ? section
              : path.slice(0, 2).join('.'),
        )
  const name = `${secretPrefix(label)}__${part}`
  const count = (counts.get(name) ?? 0) + 1
  counts.set(name, count)
  return count === 1 ? name : `${name}_${count}`
}
