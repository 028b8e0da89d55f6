import { type NodeRecord, RECORD, type Statement, type StatementKind, toFleetError } from '../../../protocol/index.ts'

type Signer = <T>(kind: StatementKind<T>, body: T) => Statement<T>

/**
 * Wraps a signer so that it drops a member record's last addresses until the record fits the size limit. Otherwise
 * signing could fail when a host with large tags gains an address, or when an upgrade adds a field.
 */
export function fittingSigner(sign: Signer, onTrimmed: (kept: readonly string[]) => void): Signer {
  const signRecord = (record: NodeRecord): Statement<NodeRecord> => {
    for (let count = record.addresses.length; ; count--) {
      try {
        const signed = sign(RECORD, { ...record, addresses: record.addresses.slice(0, count) })
        if (count < record.addresses.length) onTrimmed(signed.body.addresses)
        return signed
      } catch (error) {
        if (count === 0 || toFleetError(error).code !== 'too-large') throw error
        // A host can do without the private network, but not without an address.
        const { network, ...rest } = record
        if (count === 1 && network !== undefined) return signRecord(rest)
      }
    }
  }
  return <T>(kind: StatementKind<T>, body: T) =>
    kind.domain === RECORD.domain ? (signRecord(body as NodeRecord) as Statement<T>) : sign(kind, body)
}
