import {
  HEALTH_REPORT,
  type HealthReport,
  isUndeployment,
  LIMITS,
  type NodeRecord,
  RECORD,
  type Statement,
  type StatementKind,
  toFleetError,
} from '../../../protocol/index.ts'

/** How many entries of a list are dropped at a time. */
const STEP = 8

type Signer = <T>(kind: StatementKind<T>, body: T) => Statement<T>

/**
 * Wraps a signer so that it drops a member record's last addresses until the record fits the size limit. Otherwise
 * signing could fail when a host with large tags gains an address, or when an upgrade adds a field. A health
 * report loses its least important parts in the same way.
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
        if (count === 1 && (rest.services?.length ?? 0) > LIMITS.listedLayers)
          return signRecord({ ...rest, services: rest.services!.slice(0, -STEP) })
      }
    }
  }
  const signReport = (report: HealthReport): Statement<HealthReport> => {
    try {
      return sign(HEALTH_REPORT, report)
    } catch (error) {
      const shorter = toFleetError(error).code === 'too-large' ? shortened(report) : undefined
      if (shorter === undefined) throw error
      return signReport(shorter)
    }
  }
  return <T>(kind: StatementKind<T>, body: T) => {
    if (kind.domain === RECORD.domain) return signRecord(body as NodeRecord) as Statement<T>
    return kind.domain === HEALTH_REPORT.domain ? (signReport(body as HealthReport) as Statement<T>) : sign(kind, body)
  }
}

/** Drops some images, then the versions of layers, and only then services and layers themselves. */
function shortened(report: HealthReport): HealthReport | undefined {
  const { images, whole = 0, layers, services = [] } = report
  if (images.length > 2 * STEP) {
    const kept = images.slice(0, -STEP)
    return { ...report, images: kept, whole: Math.min(whole, kept.length) }
  }
  // `undeploy` is recognized by its version, which is short.
  const hasVersion = ({ version }: HealthReport['layers'][number]): boolean =>
    version !== null && !isUndeployment(version)
  const last = layers.findLastIndex(hasVersion)
  if (last >= LIMITS.listedLayers)
    return {
      ...report,
      layers: layers.map((each, at) => (at > last - STEP && hasVersion(each) ? { ...each, version: null } : each)),
    }
  if (services.length > LIMITS.listedLayers) return { ...report, services: services.slice(0, -STEP) }
  return layers.length > LIMITS.listedLayers ? { ...report, layers: layers.slice(0, -STEP) } : undefined
}
