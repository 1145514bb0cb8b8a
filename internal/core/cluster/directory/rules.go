package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// rules are the switches by which the directory applies log entries differently in different data formats. No other file of the
// package selects a behavior by the number of a format.
//
// The directory's own state has the format, which UPGRADE raises. A running cluster has the latest format, or the previous one
// during a rolling upgrade. The older rules serve replay: an entry must have the effect that it had when it was acknowledged, and
// what was refused then must be refused again. So the rules of a released format never change, and no switch is ever removed.
//
// Each switch is true in the latest format. Its comment states the rule, and then what happens without it.
type rules struct {
	// Format 5.

	// names: NAME is applied. Before, it was refused.
	names bool
	// snapshots: KEEP is applied. Before, it was refused.
	snapshots bool
	// schedules: SCHEDULE is applied. Before, it was refused.
	schedules bool
	// restores: RESTORE is applied. Before, it was refused.
	restores bool
	// master: MASTER is applied. Before, it was refused.
	master bool
	// tables: TABLEADD is applied. Before, it was refused.
	tables bool
	// nodeKeys: BOOT records the node's public key. Before, it was ignored.
	nodeKeys bool

	// Format 6.

	// dedup: replies are stored, and a duplicate gets the stored one (DIRECTORY19). Before, a duplicate was applied again.
	dedup bool
	// nameIndex: names have tags, and are in the index (namesteps.go). Before, changeName kept them in the directory value.
	nameIndex bool
	// slotMoves: TABLEMOVE is applied. Before, it was refused. The UPGRADE that brings this rule marks all tables as Legacy.
	slotMoves bool
	// restoredPlacements: RESTORE keeps the slot maps of the tables. Before, they were ignored.
	restoredPlacements bool
	// snapshotRegisters: KEEP records Snapshot.Registers. Before, it was ignored.
	snapshotRegisters bool
	// backupPaths: SCHEDULE records Schedule.To. Before, it was ignored.
	backupPaths bool
	// lockTable: no table may have the ID message.LockTable. Before, it was an ID like any other.
	lockTable bool
	// customPagers: a namespace may have a custom pager. Before, that kind was refused, and no refusal listed it.
	customPagers bool

	// Format 7.

	// recordEvictions: an evicted reply leaves a trace, so that a late duplicate is refused. Before, it left none.
	recordEvictions bool
	// wideTables: the types of a table may have message.MaxTableText bytes. Before, the limit was narrowTableText.
	wideTables bool
	// dropGenerations: TABLEDROP is refused if a company's generation has changed. Before, they were not compared.
	dropGenerations bool

	// Format 8.

	// clientTombstones: an evicted reply to a request without an Attempt leaves a tombstone for its client ID. Before, it left none.
	// It still matters: the first transmission of a request without an idempotency key may have no Attempt.
	clientTombstones bool
	// relist: a KEEP of a listed snapshot moves it to the end of the list. Before, it stayed in place.
	relist bool
	// restoring: RESTORE sets Directory.Restoring until the registers are written. Before, it stayed nil.
	restoring bool
	// minGeneration: RESTORE raises Directory.MinGeneration, and with it the version floor. Before, both stayed 0.
	minGeneration bool
	// newCompanyGeneration: a company that RESTORE creates starts in the restore's generation. Before, it started in 0.
	newCompanyGeneration bool
	// restoredNeeds: RESTORE sets Company.Need. Before, it was ignored.
	restoredNeeds bool
	// needs: NEEDS and REPLICAS are applied. Before, they were refused.
	needs bool
	// dropVersionFloor: TABLEDROP raises Directory.VersionFloor. Before, it left it alone.
	dropVersionFloor bool
	// zones: ADMIT, BOOT and RESOURCES record Node.Zone. Before, it was ignored.
	zones bool
	// cancelRemoval: a MOVE of a leaving voter to its own node keeps it. Before, that was refused as a second change.
	cancelRemoval bool
	// registerUse: the first REGUSE is applied. Before, it was refused like the later ones.
	registerUse bool

	// Format 9.

	// hostPacking: a table can be packed by the hosts of the companies. Before, such a request was not packed at all.
	hostPacking bool
	// upgradePast9: UPGRADE accepts the formats after 9. Before, it refused them, as all programs of that time did. So a cluster
	// with an older format is raised in two steps, first to 9.
	upgradePast9 bool

	// Format 10.

	// localTexts: the text of a refusal that the directory has worded is not replicated state (DIRECTORY25). Before, it was part of
	// the checksum, and counted toward eviction by its length.
	localTexts bool
	// assumeSlotMaps: KEEP and RESTORE need not declare message.KnowsSlots, because every client that can connect knows slot maps.
	// Before, dropsSlotMaps refused them without it.
	assumeSlotMaps bool
	// assumeNameIndex: likewise for message.KnowsIndex and dropsNames.
	assumeNameIndex bool
	// liveRestores: RESTORE sets Company.Locks and Directory.RegisterFloor. Before, both stayed empty.
	liveRestores bool
	// renewal: a MOVE of a voter to its own node replaces it with a new replica there. Before, that was refused.
	renewal bool
	// machines: BOOT and RESOURCES record Node.Machine, which limits the capacities. Before, it was ignored.
	machines bool
}

var rulesByFormat = func() (all [message.LatestFormat + 1]rules) {
	for format := range all {
		all[format] = rules{
			names:     format >= 5,
			snapshots: format >= 5,
			schedules: format >= 5,
			restores:  format >= 5,
			master:    format >= 5,
			tables:    format >= 5,
			nodeKeys:  format >= 5,

			dedup:              format >= 6,
			nameIndex:          format >= 6,
			slotMoves:          format >= 6,
			restoredPlacements: format >= 6,
			snapshotRegisters:  format >= 6,
			backupPaths:        format >= 6,
			lockTable:          format >= 6,
			customPagers:       format >= 6,

			recordEvictions: format >= 7,
			wideTables:      format >= 7,
			dropGenerations: format >= 7,

			clientTombstones:     format >= 8,
			relist:               format >= 8,
			restoring:            format >= 8,
			minGeneration:        format >= 8,
			newCompanyGeneration: format >= 8,
			restoredNeeds:        format >= 8,
			needs:                format >= 8,
			dropVersionFloor:     format >= 8,
			zones:                format >= 8,
			cancelRemoval:        format >= 8,
			registerUse:          format >= 8,

			hostPacking:  format >= 9,
			upgradePast9: format >= 9,

			localTexts:      format >= 10,
			assumeSlotMaps:  format >= 10,
			assumeNameIndex: format >= 10,
			liveRestores:    format >= 10,
			renewal:         format >= 10,
			machines:        format >= 10,
		}
	}
	return all
}()

// rulesOf returns the rules of a data format.
func rulesOf(format int) *rules { return &rulesByFormat[min(max(format, 0), message.LatestFormat)] }

// rulesFor returns the rules by which the next message is applied to d.
func rulesFor(d *message.Directory) *rules { return rulesOf(d.Format()) }

// format9 is the latest format of the last release whose refusal texts were replicated state. Those texts name it in place of
// message.LatestFormat, so that they keep their bytes and their length.
const format9 = 9

// highestUpgrade returns the highest format that an UPGRADE may ask for.
func (r *rules) highestUpgrade() uint64 {
	if r.upgradePast9 {
		return message.LatestFormat
	}
	return format9
}

// latestInTexts returns the format that a refusal names as the newest one of this program.
func (r *rules) latestInTexts() int {
	if r.localTexts {
		return message.LatestFormat
	}
	return format9
}

// lacks refuses an operation that the cluster's format does not have (DIRECTORY13). Only old entries get this refusal.
func lacks(d *message.Directory, feature string) company.Result {
	return refuse(message.Unsupported, "this cluster keeps format %d, which has no %s; the command upgrade raises it to %d", d.Format(), feature, format9)
}
