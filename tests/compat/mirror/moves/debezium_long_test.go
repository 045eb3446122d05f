//go:build long

package moves

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

const (
	debeziumPrefix = "orders.debezium"
	debeziumPort   = 8083 // of the worker's REST API
)

// debezium is ConnectWorker.java with Debezium's connector for PostgreSQL, which has its default settings. Both sites read the same
// table through the same replication slot. So the worker runs at one site at a time, and one JVM serves both.
type debezium struct {
	*job
	first    *site
	database *postgres
}

func (d *debezium) prepare(first *site) {
	d.first, d.database = first, startPostgres(d.t)
	d.database.run("CREATE TABLE numbers (n int PRIMARY KEY); CREATE SEQUENCE unfed INCREMENT -1")
	first.run("barnabas topic create -p 3 " + d.output)
}

func (d *debezium) start(at *site, why occasion) {
	d.startWorker(at)
	switch why {
	case atFirstSite:
		addConnector(d.jvmAt(d.first), debeziumPort, "shop", map[string]string{
			"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput", "topic.prefix": debeziumPrefix,
			"database.hostname": "127.0.0.1", "database.user": "postgres", "database.dbname": "postgres",
		})
	case byPromotion:
		moveGuide.says(d.t, "It continues without a snapshot.")
	case byFailover:
		d.takeSnapshot(at)
	}
}

func (d *debezium) startWorker(at *site) {
	client := at.clientSettings()
	worker := map[string]string{
		"listeners":                         fmt.Sprint("http://127.0.0.1:", debeziumPort),
		"group.id":                          "orders-debezium",
		"key.converter":                     "org.apache.kafka.connect.storage.StringConverter",
		"value.converter":                   "org.apache.kafka.connect.json.JsonConverter",
		"value.converter.schemas.enable":    "false",
		"config.storage.topic":              debeziumPrefix + ".configs",
		"offset.storage.topic":              debeziumPrefix + ".offsets",
		"status.storage.topic":              debeziumPrefix + ".status",
		"offset.storage.partitions":         "1",
		"status.storage.partitions":         "1",
		"offset.flush.interval.ms":          "1000",
		"offset.flush.timeout.ms":           "60000",
		"task.shutdown.graceful.timeout.ms": "120000",
		"session.timeout.ms":                "45000",
		"plugin.discovery":                  "service_load",
	}
	d.jvmAt(d.first).start(worker, client, withPrefix("producer.", client), withPrefix("consumer.", client), withPrefix("admin.", client))
}

// takeSnapshot runs the guide's script. The table gets rows all the time, so a gap between the snapshot and the changes would show.
func (d *debezium) takeSnapshot(at *site) {
	writer := d.database.psql()
	writer.Stdin = strings.NewReader(`INSERT INTO numbers VALUES (nextval('unfed')) \watch 0.01`)
	check(d.t, writer.Start())
	defer writer.Wait()
	defer writer.Process.Kill()
	script := strings.Replace(siteGuide.script(d.t, "debezium"), "connect-1", "127.0.0.1", 1)
	at.runScript(at.dir, script)
	d.database.await("SELECT count(*) = 1 FROM pg_stat_replication WHERE state = 'streaming'")
}

func (d *debezium) stopWorker() {
	d.jvmAt(d.first).stop()
	d.database.await("SELECT NOT active FROM pg_replication_slots WHERE slot_name = 'debezium'")
}

// stop gives the first site its slot back after a rehearsal, as if the second site had used a copy of the database.
func (d *debezium) stop(_ *site, why occasion) {
	d.stopWorker()
	if why != byFailover {
		return
	}
	d.database.run("SELECT pg_drop_replication_slot('debezium')")
	d.database.run("SELECT pg_copy_logical_replication_slot('of_first_site', 'debezium')")
	d.database.run("SELECT pg_drop_replication_slot('of_first_site')")
	d.startWorker(d.first)
}

// noteSwitch lets the connector of a lost site run until it has confirmed rows that the second site lacks, and then stops it.
func (d *debezium) noteSwitch(_ *site, why occasion) {
	if why != byFailover {
		return
	}
	mayBeCopied := d.database.run("SELECT count(*) FROM numbers")
	d.database.await("SELECT count(*) > " + mayBeCopied + " FROM numbers")
	position := d.database.run("SELECT pg_current_wal_lsn()")
	d.database.await("SELECT confirmed_flush_lsn >= '" + position + "' FROM pg_replication_slots")
	d.stopWorker()
	d.database.run("SELECT pg_copy_logical_replication_slot('debezium', 'of_first_site')")
}

func (d *debezium) feed(_ *site, numbers []int) error {
	var rows []string
	for _, n := range numbers {
		rows = append(rows, fmt.Sprintf("(%d)", n))
	}
	_, err := d.database.try("INSERT INTO numbers VALUES " + strings.Join(rows, ", "))
	return err
}

func (d *debezium) inputs(*site) (numbers []int, err error) {
	rows, err := d.database.try("SELECT n FROM numbers")
	if err != nil {
		return nil, err
	}
	for _, row := range strings.Fields(rows) {
		n, err := strconv.Atoi(row)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

func (d *debezium) results(at *site) (map[string]tally, error) {
	records, err := at.readCommitted(d.output)
	if err != nil {
		return nil, err
	}
	var numbers []int
	for _, r := range records {
		var event struct{ After struct{ N int } }
		if err := json.Unmarshal(r.Value, &event); err != nil {
			return nil, err
		}
		numbers = append(numbers, event.After.N)
	}
	return map[string]tally{d.output: tallyOf(numbers)}, nil
}
