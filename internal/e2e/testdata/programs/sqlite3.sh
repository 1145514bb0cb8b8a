# A database in memory, with an index.
{
	echo "create table t(id integer primary key, text); insert into t select value, printf('%0100d', value * 7) from generate_series(1, 100000);"
	echo "create index by_text on t(text); select 'ready';"
	cat
	echo "delete from t where id % 2 = 0;"
	echo "select iif((select * from pragma_integrity_check) = 'ok' and sum(text) = 7 * 50000 * 50000, 'done', 'wrong') from t;"
} | sqlite3 -bail :memory:
