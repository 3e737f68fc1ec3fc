package lease

func (c *codec) restoreRequest(r *RestoreRequest) {
	codecUvarint(c, &r.LastToken)
	c.backupRecord(&r.Record)
	c.boolean(&r.Overwrite)
	c.extensionFlag(&r.Force)
}

func (c *codec) backupRecord(r *BackupRecord) {
	codecOptional(c, &r.Value, c.backupValue)
	codecOptional(c, &r.Rounds, c.backupRounds)
	c.extensionFields()
}

func (c *codec) backupValue(v *BackupValue) {
	codecString(c, &v.Data)
	codecUvarint(c, &v.Flags)
	codecUvarint(c, &v.Version)
	codecVarint(c, &v.WrittenAtMicros)
	c.extensionFields()
}

func (c *codec) backupRounds(b *BackupRounds) {
	c.round(&b.Latest)
	codecList(c, &b.Earlier, func(r *EarlierRound) {
		codecUvarint(c, &r.NameHash)
		codecByte(c, &r.State)
		codecUvarint(c, &r.JobHash)
		c.extensionFields()
	})
	c.extensionFields()
}
